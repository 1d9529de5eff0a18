"""The pages of cubes in the Studio: pivot tables, overviews and dashboards. Their frame is `web.studio`."""
