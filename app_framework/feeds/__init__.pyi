from .folder import Folder as Folder
from .streams.tables import StreamTables as StreamTables
from .subject import FeedOverloadedError as FeedOverloadedError, SubjectFeed as SubjectFeed
