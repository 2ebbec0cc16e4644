"""The guides for proxies and scrapers."""
