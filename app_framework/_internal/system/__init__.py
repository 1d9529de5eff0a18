"""Everything that differs between Linux, macOS and Windows. No other package asks on which of them it runs."""
