"""Relational databases of an application: sessions, transactions and migrations, with SQLAlchemy and Alembic.

@component
class Orders:
    def __init__(self, session: AsyncSession) -> None:
        self.session = session

    @transactional
    async def place(self, order: Order) -> None:
        self.session.add(order)
"""

from app_framework._internal.lazy_exports import export_from_stub

export_from_stub(globals())
