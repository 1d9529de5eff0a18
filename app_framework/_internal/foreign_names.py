"""Spring and FastAPI names, each with the name to write instead. This module is loaded only to explain an error.

Names match regardless of case and underscores, so `PostConstruct` also stands for `post_construct`. Our names are in
`app_framework` unless they have a package. A test compares these tables with the page for users of Spring Boot.
"""

from __future__ import annotations

from collections.abc import Mapping

_ROUTER = "`router = fastapi.APIRouter()` with `@router.get(…)`, in `Application(sources=[router])`"
_MIDDLEWARE = "`starlette.middleware.Middleware(TheClass, …)` in `Application(sources=[…])`"
_OVERRIDE = "`testing.ContextRunner.of(app).override(Type, fake).run()`, and `testing.Client(context)` for requests"
_AROUND_YIELD = "the code before and after `yield` in a `@bean`, or `start` and `stop` of a `Lifecycle`"
_HANDLER = "`@web.exception_handler(TheError, status=409)` on a function in `Application(sources=[…])`"
_SETTINGS = '`class Shop(ConfigProperties, prefix="shop")` with `Field`, as the type of a parameter'
_OWN_FASTAPI = "a `fastapi.FastAPI(…)` of your own in `Application(sources=[api])`"
_PROFILE = '`@component(on_profile("prod"))`'
_RETRIES = "`@sql.transactional(retries=3)`"
_SESSION = "`sqlalchemy.ext.asyncio.AsyncSession`, with the setting `sql.url`"
_CORS = "the setting `server.cors.allowed-origins`"
_SCAN = '`Application(scan="shop")`'
_NO_EFFECT = "Remove it. It had no effect."
_NAMED = '`Annotated[Type, Named("name")]`, which selects `@component(name="name")`'

NAMES: Mapping[str, str] = {
    "SpringBootApplication SpringApplication App create_app": "`Application`, started with `af run main:app`",
    "ComponentScan scan": _SCAN,
    "Component Service Repository Injectable Singleton": "`@component`",
    "Configuration": "`@configuration`",
    "Bean Provides": "`@bean`",
    "Autowired Inject Resource Provide": "the type hints of the constructor; in a route, `Autowired[Type]`",
    "Qualifier": _NAMED,
    "Primary": "`@component(primary=True)`",
    "Order Ordered Priority": "`@component(order=1)`",
    "DependsOn": "a parameter of the constructor, with the type of the other component",
    "Lazy ObjectProvider Provider": "`Lazy[Type]`",
    "Scope RequestScope request_scoped": '`@component(scope="request")`',
    "PostConstruct PreDestroy InitializingBean DisposableBean lifespan on_startup on_shutdown": _AROUND_YIELD,
    "SmartLifecycle": "`Lifecycle`",
    "ApplicationRunner CommandLineRunner": "`@runner`",
    "ApplicationEventPublisher EventPublisher EventBus": "`boot.Events`, with `await events.publish(event)`",
    "EventListener ApplicationListener listener": "`@on_event`",
    "ApplicationReadyEvent ApplicationStartedEvent ContextRefreshedEvent": "`boot.Ready` or `boot.Started`",
    "ContextClosedEvent": "`boot.Stopping`",
    "TransactionalEventListener": "`@after_commit`",
    "ConfigurationProperties EnableConfigurationProperties Validated BaseSettings Settings Properties": _SETTINGS,
    "Value": f'{_SETTINGS}, or `get("shop.tax-rate")` of the `Environment`',
    "PropertySource": "the setting `app.config.import`",
    "Profile": _PROFILE,
    "Conditional": "`@component(on_condition(function))`",
    "ConditionalOnProperty": '`@component(on_property("shop.mode", equals="demo"))`',
    "ConditionalOnBean on_bean": "`@component(on_component(Type))`",
    "ConditionalOnMissingBean on_missing_bean": "`@component(on_missing_component(Type))`",
    "ConditionalOnClass on_class": '`@component(on_module("name"))`',
    "ConditionalOnMissingClass": '`@component(none_of(on_module("name")))`',
    "ConditionalOnResource": '`@component(on_resource("path"))`',
    "ConditionalOnSingleCandidate": "`@component(on_single_candidate(Type))`",
    "AutoConfiguration": "`@auto_configuration`",
    "FailureAnalyzer": "`@failure_analyzer`",
    "RestController Controller RequestMapping GetMapping PostMapping PutMapping PatchMapping DeleteMapping": _ROUTER,
    "APIRouter Router route get post put patch delete": _ROUTER,
    "RequestBody RequestParam PathVariable Valid": "type hints on the functions of a `fastapi.APIRouter`",
    "FastAPI": f"`Application`, or {_OWN_FASTAPI}",
    "Depends": "`fastapi.Depends`; for a component, `Autowired[Type]`",
    "HTTPException ResponseStatusException": "`fastapi.HTTPException`",
    "Request": "`fastapi.Request`",
    "Response ResponseEntity": "`fastapi.Response`",
    "BackgroundTasks": "`fastapi.BackgroundTasks`",
    "ControllerAdvice RestControllerAdvice ExceptionHandler ResponseStatus ProblemDetail": _HANDLER,
    "CrossOrigin CorsRegistry CORSMiddleware": _CORS,
    "Filter FilterRegistrationBean HandlerInterceptor Middleware": _MIDDLEWARE,
    "DataSource": "`sqlalchemy.ext.asyncio.AsyncEngine`, with the setting `sql.url`",
    "EntityManager JdbcTemplate JpaRepository CrudRepository": f"a component with an {_SESSION}",
    "Transactional": "`@sql.transactional`",
    "TransactionTemplate": "`async with sql.transaction():`",
    "setRollbackOnly": "`sql.rollback_only()`",
    "Propagation": "`@sql.transactional(new=True)`",
    "Retryable": _RETRIES,
    "DataIntegrityViolationException": "`sqlalchemy.exc.IntegrityError`",
    "RestClient RestTemplate WebClient HttpExchange FeignClient": "an `httpx.AsyncClient` from a `@bean`",
    "Cacheable CacheEvict": "the library async-lru, or a keyed table",
    "Scheduled EnableScheduling repeat_every": '`@scheduled(every="10s")` or `@scheduled(cron="0 6 * * *")`',
    "SchedulerLock": "`@scheduled(…, once_per_cluster=True)`",
    "Async EnableAsync TaskExecutor": "`@background_task`, or `start_task` of the `TaskSupervisor`",
    "KafkaListener RabbitListener JmsListener": "`@messaging.on_message`",
    "HealthIndicator": "`HealthIndicator`",
    "Endpoint": "`boot.Endpoint`",
    "MeterRegistry Timed Counted": "`boot.Metrics`",
    "SecurityFilterChain": "the setting `security.access-rules`",
    "PreAuthorize Secured RolesAllowed": '`web.requires("editor")` as a dependency of the route',
    "Authentication Principal": "`web.principal_of(request)`",
    "SpringBootTest ApplicationContextRunner WebMvcTest": "`testing.ContextRunner.of(app).run()`",
    "MockitoBean MockBean override": _OVERRIDE,
    "MockMvc TestRestTemplate TestClient": "`testing.Client(context)`, or `fastapi.testclient.TestClient(app)`",
    "ActiveProfiles": '`testing.ContextRunner.of(app).profiles("test")`',
    "TestPropertySource": "`testing.ContextRunner.of(app).properties({…})`",
    "DataJpaTest Testcontainers": "`testing.rolled_back` and `testing.postgres`",
}
"""Advice for names that users import."""

ATTRIBUTES: Mapping[str, Mapping[str, str]] = {
    "Application": {
        "get post put patch delete head options websocket route api_route add_api_route add_route": _ROUTER,
        "include_router router routes": "the router in `Application(sources=[router])`",
        "mount": '`starlette.routing.Mount("/path", other)` in `Application(sources=[…])`',
        "middleware add_middleware user_middleware": _MIDDLEWARE,
        "exception_handler add_exception_handler": _HANDLER,
        "on_event add_event_handler lifespan on_startup on_shutdown": _AROUND_YIELD,
        "dependency_overrides override overrides": _OVERRIDE,
        "test_client": "`fastapi.testclient.TestClient(app)`",
        "state": "a `@component` for what routes share, which they receive as `Autowired[Type]`",
        "openapi openapi_schema url_path_for": "`context[web.WebApp].api` of a started application",
        "get_bean container": "`with app.open() as context:` and `context[Type]`",
        "start main": "`app.run()`, or `async with app.context() as context:`",
        "component register add_component": f"`@component` on a class in `Application(sources=[…])` or {_SCAN}",
        "scan": _SCAN,
        "config settings": _SETTINGS,
    },
    "ApplicationContext": {
        "get_bean": "`context[Type]`",
        "get_beans get_beans_of_type": "`context.all(Type)`",
        "get_environment": "`context.environment`",
        "publish publish_event": "`await context.events.publish(event)`",
        "close": "`await context.stop()`",
    },
    "Environment": {
        "get_property get_required_property": '`environment.get("shop.tax-rate")`',
        "contains_property": '`environment.contains("shop.tax-rate")`',
        "get_active_profiles": "`environment.active_profiles`",
    },
    "Events": {"publish_event emit send": "`await events.publish(event)`"},
}
"""Advice for attributes that users access, by class."""

_OF_COMPONENTS = {
    "profile profiles": _PROFILE,
    "condition conditions conditional when": 'conditions without a keyword: `@component(on_property("shop.demo"))`',
    "qualifier value": '`name="…"`',
    "priority": "`order=1`",
    "lazy": "`Lazy[Type]` where it is received",
    "singleton": 'nothing, because there is one instance unless `scope="request"`',
    "init_method destroy_method": _AROUND_YIELD,
    "depends_on": "a parameter with the type of the other component",
}
_OF_TRANSACTIONS = {
    "propagation requires_new": "`new=True` for REQUIRES_NEW, and nothing for REQUIRED and NESTED",
    "isolation isolation_level": '`await session.connection(execution_options={"isolation_level": "SERIALIZABLE"})`',
    "rollback_for no_rollback_for": "`try` inside of the transaction, because every error that leaves it rolls it back",
    "timeout": "`asyncio.timeout` inside of the transaction",
}

KEYWORDS: Mapping[str, Mapping[str, str]] = {
    "component": _OF_COMPONENTS,
    "bean": _OF_COMPONENTS,
    "configuration": {"profile profiles": '`@configuration(on_profile("prod"))`'},
    "on_property": {"having_value value": "`equals=…`", "prefix": 'the whole key: `on_property("shop.mode")`'},
    "scheduled": {
        "fixed_rate fixed_delay fixed_rate_string fixed_delay_string interval rate seconds minutes": '`every="10s"`',
        "timezone tz": '`zone="Europe/Vienna"`',
    },
    "transactional": _OF_TRANSACTIONS,
    "transaction": _OF_TRANSACTIONS,
    "exception_handler": {"status_code": "`status=409`"},
    "Application": {
        "title": "`name=…`",
        "version": "the setting `app.version`",
        "scan_base_packages base_packages base_package packages package component_scan": _SCAN,
        "routers routes components modules beans providers controllers": "`sources=[…]`",
        "lifespan on_startup on_shutdown": f"{_AROUND_YIELD}, or `fastapi.APIRouter(lifespan=…)` among the sources",
        "middleware": _MIDDLEWARE,
        "exception_handlers": _HANDLER,
        "dependencies": "`fastapi.APIRouter(dependencies=[…])` among the sources",
        "description summary docs_url redoc_url openapi_url openapi_tags default_response_class": _OWN_FASTAPI,
        "root_path": "the setting `server.forwarded-headers.trusted`, so that the proxy's X-Forwarded-Prefix counts",
        "profile profiles": "`af run --profile prod`, or `app.run(profiles=[…])`",
        "debug": "`af run --debug`",
    },
    "run": {
        "port": '`app.run(["--server.port=8080"])`, or the setting `server.port`',
        "host": '`app.run(["--server.address=0.0.0.0"])`, or the setting `server.address`',
        "reload": "`af run --reload`",
        "workers": "`uvicorn main:app --workers 4`",
        "profile": '`profiles=["prod"]`',
    },
}
"""Advice for keyword arguments that users pass, by function."""

SCOPES: Mapping[str, str] = {
    "prototype transient factory dependent": "For a new instance at each use, inject a @bean that returns a "
    'function which creates one. For one in each request or job, write scope="request".',
    "singleton app": "For one instance, leave out `scope`.",
    "session websocket": "Keep the state of a session in a database or a keyed table.",
}
"""Advice for the scopes of other containers."""

DATA_KEYS: Mapping[str, str] = {"joins join relationships relations foreign-keys": "database.references"}
"""Our keys for foreign ones at any depth of the sections `database` and `schemas`."""

REMOVED_SETTINGS: Mapping[str, str] = {
    "security.doors": "Write security.access-rules instead of security.doors.",
    "security.oidc.token-names": "Move the data that is stored under a client's name, or set security.oidc.name-claim.",
    "studio.max-connections": "Write server.streams.max-connections instead of studio.max-connections.",
    **dict.fromkeys(("studio.workers", "studio.max-message-size"), _NO_EFFECT),
    **{f"olap.aggregates.{name}": _NO_EFFECT for name in ("tile-memory", "flat-rows", "flat-memory")},
}
"""Advice for our former keys. A similar key would be wrong advice, and an ignored variable would drop access rules."""

SETTINGS: Mapping[str, str] = {
    "application.name": "app.name",
    "profiles.active": "app.profiles.active",
    "profiles.include": "app.profiles.include",
    "profiles.default": "app.profiles.default",
    "profiles.group": "app.profiles.group",
    "config.import": "app.config.import",
    "config.location": "app.config.location",
    "config.additional-location": "app.config.additional-location",
    "config.activate.on-profile": "app.config.activate.on-profile",
    "autoconfigure.exclude": "app.autoconfigure.exclude",
    "lifecycle.timeout-per-shutdown-phase": "app.lifecycle.timeout-per-phase",
    "server.host host": "server.address",
    "server.forward-headers-strategy": "server.forwarded-headers.trusted",
    "server.servlet.context-path server.context-path server.root-path": "server.forwarded-headers.trusted",
    "server.ssl.key-store": "server.ssl.certificate",
    "server.ssl.key-store-password": "server.ssl.key-password",
    "server.tomcat.threads.max": "server.threads.max",
    "server.tomcat.threads.max-queue-capacity": "server.threads.max-queue-capacity",
    "server.tomcat.max-connections": "server.max-requests",
    "server.tomcat.accesslog.enabled": "server.access-log",
    "server.max-http-request-header-size": "server.max-header-size",
    "servlet.multipart.max-request-size servlet.multipart.max-file-size": "server.max-body-size",
    "mvc.async.request-timeout": "server.request-timeout",
    "springdoc.api-docs.enabled springdoc.swagger-ui.enabled": "server.docs",
    "security.user": "security.users",
    "datasource.url datasource.username r2dbc.url database.url database-url db.url sql.username": "sql.url",
    "datasource.password": "sql.password",
    "datasource.hikari.maximum-pool-size": "sql.pool-size",
    "datasource.hikari.connection-timeout": "sql.pool-timeout",
    "flyway.enabled liquibase.enabled jpa.hibernate.ddl-auto": "sql.migrate",
    "flyway.locations": "sql.migrations",
    "jpa.show-sql sql.echo log-level": "logging.level",
    "logging.pattern": "logging.structured.format.console",
}
"""The keys of the configuration, without ``spring.`` or ``app.`` in front. Each also stands for the keys below it."""


def find_advice(table: Mapping[str, str], name: str) -> str:
    """Return what to write instead of a name, or an empty string.

    >>> find_advice(NAMES, "event_listener")
    '`@on_event`'
    """
    return next((advice for names, advice in table.items() if _fold(name) in map(_fold, names.split())), "")


def find_setting(key: str) -> str:
    """Return our key for a foreign one, or an empty string.

    >>> find_setting("spring.datasource.url"), find_setting("spring.security.user.name")
    ('sql.url', 'security.users')
    """
    parts = key.split(".")
    parts = parts[1:] if parts[0] in ("spring", "app") else parts
    found = (find_advice(SETTINGS, ".".join(parts[:length])) for length in range(len(parts), 0, -1))
    return next(filter(None, found), "")


def _fold(name: str) -> str:
    return name.replace("_", "").replace("-", "").lower()
