"""Third-party servers: databases, LDAP, Prometheus and Docker."""
