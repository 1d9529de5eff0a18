"""An application with a route for `Database.commit`. Earlier releases can run it too."""

from fastapi import APIRouter

from app_framework import Application
from app_framework.database import Database, Insert
from app_framework.database.versions.receipt import Receipt
from app_framework.olap import delete_where
from app_framework.web import Autowired

router = APIRouter()


def read_changes(database, changes):
    return [
        Insert(change["table"], change["rows"])
        if "rows" in change
        else delete_where(database.tables[change["table"]], change["where"])
        for change in changes
    ]


@router.post("/commit")
def commit(body: dict, database: Autowired[Database]) -> dict:
    receipt = Receipt("test", body["receipt"], "") if "receipt" in body else None
    changes = read_changes(database, body["changes"])
    made = database.commit(changes, branch=body.get("branch", "master"), receipt=receipt)
    return {"rows": made.rows, "repeated": made.repeated}


app = Application("plans", sources=[router])
