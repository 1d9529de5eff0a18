"""Containers of the library dependency-injector as sources. The library is loaded only if an application has one."""
