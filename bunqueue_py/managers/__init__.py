"""Opens managers: chooses the storage and the engine, and joins the core with the add-ons."""
