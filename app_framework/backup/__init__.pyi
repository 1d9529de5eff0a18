from .source import BackupContent as BackupContent, BackupSource as BackupSource
