"""The soak test: all protocols, connection churn and failovers against one cluster. See docs/testing.md."""
