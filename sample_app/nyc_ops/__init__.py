"""The code of NYC Ops. Its imports are relative, so that it runs in the repository and as a copy."""
