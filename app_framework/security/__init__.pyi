from .access_rule import AccessRule as AccessRule
from .authenticator import Authenticator as Authenticator
from .authorization import Authorization as Authorization
from .credentials import Token as Token, User as User
from .cube_rules import CubeRule as CubeRule, CubeRules as CubeRules
from .data_use import DataUse as DataUse
from .errors import (
    ForbiddenError as ForbiddenError,
    InvalidHashError as InvalidHashError,
    InvalidPasswordError as InvalidPasswordError,
    SecretTooShortError as SecretTooShortError,
    TooManyAttemptsError as TooManyAttemptsError,
    UnauthenticatedError as UnauthenticatedError,
)
from .password import PasswordHash as PasswordHash
from .principal import Principal as Principal, Role as Role
from .secret import ClusterSecret as ClusterSecret
from .viewer_tokens import ViewerTokens as ViewerTokens
