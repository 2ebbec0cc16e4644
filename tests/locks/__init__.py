"""Programs that hold locks, and the voters that keep them."""
