-- This function gains a parameter with a default.
drop function if exists list_dependencies;
