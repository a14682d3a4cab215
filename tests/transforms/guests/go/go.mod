module headrace/tests/transforms/guests

go 1.24.0
