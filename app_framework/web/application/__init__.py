"""The application's own routes beside those of the node: who owns a request, and what follows from that."""
