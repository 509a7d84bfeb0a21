"""The program that runs calls on the grid. It travels with the job, and imports only itself, the standard library and cloudpickle."""
