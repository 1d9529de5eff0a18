"""Laws of time, which need no naive statement: for any query (`counterparts.py`), and for two words (`pairs.py`)."""
