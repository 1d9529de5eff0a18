"""One route with three components, in each framework that is compared. Start reading at `components.py`."""
