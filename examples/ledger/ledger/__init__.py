"""A bookkeeping service for several tenants. docs/multi_tenant_service.md explains it."""
