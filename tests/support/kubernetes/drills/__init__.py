"""Client traffic and faults for a release of the Helm chart."""
