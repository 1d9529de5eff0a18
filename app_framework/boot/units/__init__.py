"""Units of work outside of requests: jobs, commands and scripts.

A unit is a request scope, a transaction and injection; `ApplicationContext.unit` opens one. `functions` reads the
functions for it, `open_context` is an application that is not a node, `blocking` serves callers without `async`, and
`registry` finds the application for `@app.unit`.
"""
