"""The pytest plugins that pyproject.toml loads for every run."""
