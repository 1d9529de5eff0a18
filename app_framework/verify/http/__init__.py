"""The HTTP interface of verifications and proofs. Start reading at `autoconfigure.py`."""
