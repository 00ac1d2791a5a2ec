"""The synchronous twin of the SDK: the same names, without `async` and `await`.

Records, serializers and exceptions are shared with the asynchronous SDK, under their names in `kraft`.
"""

from kraft.sync.background import BackgroundHandler
from kraft.sync.client import Client, connect
from kraft.sync.queue import Queue
from kraft.sync.reader import Reader
from kraft.sync.table import Table
from kraft.sync.topic import Topic
from kraft.sync.transactions import Processor, RecordTransaction, Transaction

__all__ = ["Client", "Processor", "Reader", "RecordTransaction", "Table", "Topic", "Transaction", "connect"]
__all__ += ["BackgroundHandler", "Queue"]
