"""The SQLite file of one replica: documents, attachments, conflicts and the change log.

Start reading at `database_file.py`.
"""
