"""Networks of brokers, their links and their traffic."""
