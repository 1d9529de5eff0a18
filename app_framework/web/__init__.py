"""The HTTP server of a node: routes of the application and of starters, the actuator, and the frame of the Studio.

router = APIRouter()

@router.get("/greet/{name}")
async def greet(name: str, greeter: Autowired[Greeter]) -> str: ...

app = Application(sources=[Greeter, router])
"""

from app_framework._internal.lazy_exports import export_from_stub

export_from_stub(globals())
