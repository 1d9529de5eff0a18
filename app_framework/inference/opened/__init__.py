"""The parts that keep opened data right over time: new files, stored corrections, corrected types and warnings."""
