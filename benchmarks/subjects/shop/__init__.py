"""An application with 100 routes, in each framework that is compared. Start reading at `components.py`."""
