"""Values as text: number and date formats, JSON, YAML, periods, time zones and progress lines."""
