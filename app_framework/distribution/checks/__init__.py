"""The checks that find what a result lacks although all its nodes responded. Start reading at `answer_check.py`."""
