"""NYC Ops takes reports of flights, and watches the delays of the airports. `application.yml` has its cube."""

from app_framework import Application

app = Application(name="nyc-ops", scan=".nyc_ops")  # the package beside this file

if __name__ == "__main__":
    raise SystemExit(app.run())
