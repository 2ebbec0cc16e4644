"""A browser, clusters for it to look at, and what it must see there."""
