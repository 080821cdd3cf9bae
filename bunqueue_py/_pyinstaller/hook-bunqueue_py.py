"""Bundles the files that PyInstaller cannot find by following imports: the dashboard's templates,
the SQL files, and the metadata with the package's version."""

from PyInstaller.utils.hooks import collect_data_files, copy_metadata

datas = [*collect_data_files("bunqueue_py"), *copy_metadata("bunqueue-py")]
