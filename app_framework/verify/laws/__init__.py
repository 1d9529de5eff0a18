"""Laws of time, which need no naive statement: for any question (`counterparts.py`), and for two words (`pairs.py`)."""
