"""A primary site, its standby site, and the network between them."""
