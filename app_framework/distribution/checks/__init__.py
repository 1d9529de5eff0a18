"""The checks that find what an answer lacks although all its nodes answered. Start reading at `answer_check.py`."""
