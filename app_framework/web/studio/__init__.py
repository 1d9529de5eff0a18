"""The frame of the Studio and its start page. Each feature brings its own pages.

@bean
def orders_section(self, orders: Orders) -> StudioSection: …      # a starter adds a section to the start page
"""
