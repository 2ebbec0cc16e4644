"""The alert rules and the dashboard for Grafana."""
