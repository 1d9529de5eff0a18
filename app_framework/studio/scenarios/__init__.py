"""What the screens for what-if scenarios need beside the routes that create, approve and delete a branch."""
