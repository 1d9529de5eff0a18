"""The Application pages of the Studio. They show a user what the actuator endpoints would, and nothing else."""
