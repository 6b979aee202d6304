from pathlib import Path

HERE = Path(__file__).parent
ROOT = HERE.parents[2]


def place(file, code, function):
    """Returns how an error names the first line of a file that contains `code`."""
    number = next(
        number
        for number, line in enumerate((HERE / file).read_text().splitlines(), 1)
        if code in line
    )
    return f"{file}:{number} in {function}"
