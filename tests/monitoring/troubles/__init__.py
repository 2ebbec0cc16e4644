"""The verdict, the alerts and the advice of a real cluster in trouble."""
