"""The actuator: shows the state of a running application, in the formats of Spring Boot.

registry = context[EndpointRegistry]
response = await registry.read("health", EndpointRequest(selector="readiness"))
response.status, response.body          # 200, {"status": "UP"}
"""
