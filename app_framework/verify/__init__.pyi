from .comparison import Difference as Difference
from .proof import Proof as Proof, prove as prove
from .report import Report as Report
from .verification import verify as verify
