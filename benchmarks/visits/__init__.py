"""What users of a pivot table wait for, on fresh nodes with default settings."""
