"""The differences between PostgreSQL, MySQL and SQLite in addresses, transactions and switchovers."""
