"""An upgrade from the previous release, and back."""
