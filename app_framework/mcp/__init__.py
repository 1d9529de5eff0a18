"""Cubes for assistants: tools of the Model Context Protocol (MCP), with the rights of the user who connects one."""
