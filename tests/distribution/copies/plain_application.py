"""An application without components, which the processes of real nodes can import."""

from app_framework import Application

app = Application("shop")
