"""Containers of the library dependency-injector as sources. The library is loaded only if an application has one.

The type of a provider is the class that it creates, the return annotation of its function, or what a resource yields.
A `Selector` has the common base class of its choices. Providers of strings, numbers and collections go only to
required parameters and those with `Named`. A component of the same type wins over a provider.

Singletons and resources are created at the start if something requires them, or if they have listeners, schedules or a
`Lifecycle`, and otherwise on first use. Open resources are closed after all components. The library's ``override``
affects later injections; the application's overrides also reach the providers that depend on the replaced one.
"""
