"""`headrace transform`: build, test and deploy data transforms."""
