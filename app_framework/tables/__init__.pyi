from .keyed_tables import KeyedTables as KeyedTables
from .record import TableSettings as TableSettings
