"""An mdBook preprocessor, with which the same Markdown reads well in the repository and on the
site.

- A linked file or folder that is not part of the book gets a page below `repository/`, so the site
  needs no other server.
- README.md becomes the index of its folder.
- The marks for tests (see tests/src/page_steps.rs) are removed, and the path in `file=PATH` becomes
  a caption.
"""

import html
import json
import os
import re
import subprocess
import sys
from pathlib import Path

DOCS = Path(__file__).resolve().parent.parent
ROOT = DOCS.parent
# mdBook copies these from docs/ as they are.
PICTURES = {".png", ".svg"}
UNLISTED = {"README.md", ".gitignore", "Cargo.lock", "package-lock.json"}
# Languages that the highlighter knows by another name.
LANGUAGES = {"json5": "js", "mjs": "js"}

# Code comes before links, so that text in code is never taken for a link.
MARKUP = re.compile(
    r"""
      ^(?P<fence>`{3,})(?P<info>[^\n]*)\n(?P<code>.*?)^(?P=fence)$
    | (?P<test>^<!--\ test:[^\n]*)
    | (?P<ticks>`+).+?(?P=ticks)
    | \]\((?P<link>[^):\#\s]+)(?=[)\#\s])
    """,
    re.MULTILINE | re.DOTALL | re.VERBOSE,
)


def is_in_book(path):
    page = path / "README.md" if path.is_dir() else path
    return DOCS in page.parents and page.exists() and page.suffix in {".md", *PICTURES}


def site_path(path):
    """Returns where a file or folder is in the book. mdBook replaces `.md` with `.html`."""
    relative = path.relative_to(DOCS) if is_in_book(path) else "repository" / path.relative_to(ROOT)
    if path.is_dir():
        return relative / "index.md"
    return relative if path.suffix in {".md", *PICTURES} else Path(f"{relative}.md")


def normalise(path):
    """Returns the one path under which a page is known: a folder stands for its README.md."""
    path = path.resolve()
    return path.parent if path.name == "README.md" else path


def code_block(fence, info, code):
    language = info.partition(" ")[0]
    file = info.partition(" file=")[2]
    caption = f'<div class="file-name">{html.escape(file)}</div>\n\n' if file else ""
    return f"{caption}{fence}{LANGUAGES.get(language, language)}\n{code}{fence}"


def convert(text, path, linked):
    """Returns the Markdown of `path` for the site.

    Appends the paths that need a page of their own to `linked`.
    """
    folder = path if path.is_dir() else path.parent

    def replace(match):
        if match["fence"]:
            return code_block(match["fence"], match["info"], match["code"])
        if match["test"]:
            return ""
        if not match["link"]:
            return match[0]
        target = normalise(folder / match["link"])
        if not target.exists():
            print(f"WARN {path}: {match['link']} does not exist", file=sys.stderr)
        elif not is_in_book(target) and target not in linked:
            linked.append(target)
        return "](" + os.path.relpath(site_path(target), site_path(path).parent)

    return MARKUP.sub(replace, text)


def tracked_entries(folder):
    """Returns the entries of a folder that Git tracks, so that local files such as keys stay off
    the site. Empty outside a clone.
    """
    listed = subprocess.run(
        ["git", "ls-files"], cwd=folder, capture_output=True, text=True, check=False
    )
    names = {line.partition("/")[0] for line in listed.stdout.splitlines()}
    return [folder / name for name in sorted(names - UNLISTED)]


def folder_page(folder):
    """Returns the README and the entries of a folder.

    Only examples have links to their subfolders, which bounds the size of the site.
    """
    readme = folder / "README.md"
    text = readme.read_text("utf-8") if readme.exists() else f"# `{folder.relative_to(ROOT)}`\n"
    if folder == ROOT:
        return text
    text += "\n## Files\n\n"
    for entry in tracked_entries(folder):
        has_link = entry.is_file() or ROOT / "guest-examples" in entry.parents
        text += f"- [`{entry.name}`]({entry.name})\n" if has_link else f"- `{entry.name}/`\n"
    return text


def repository_page(path):
    if path.is_dir():
        return folder_page(path)
    text = path.read_text("utf-8", errors="replace")
    if path.suffix == ".md":
        return text
    # The fence is longer than those in comments of the file.
    return f"# `{path.relative_to(ROOT)}`\n\n`````{path.suffix[1:]}\n{text.rstrip()}\n`````\n"


def new_chapter(name, path, content, number, sub_items=()):
    """Returns an item of the book.

    The sidebar does not show `number`, but nests the items by its length.
    """
    return {
        "Chapter": {
            "name": name,
            "content": content,
            "number": number,
            "sub_items": sub_items,
            "path": str(site_path(path)),
            "source_path": str(site_path(path)),
            "parent_names": [],
        }
    }


def chapters(items):
    for item in items:
        if "Chapter" in item:
            yield item["Chapter"]
            yield from chapters(item["Chapter"]["sub_items"])


def main():
    _context, book = json.load(sys.stdin.buffer)
    linked = [ROOT]
    for chapter in chapters(book["items"]):
        path = normalise(DOCS / chapter["path"])
        chapter["content"] = convert(chapter["content"], path, linked)
        chapter["path"] = str(site_path(path))

    pages = {}
    # The list grows during the loop, because these pages have links too.
    for path in linked:
        pages[path] = convert(repository_page(path), path, linked)
    readme = pages.pop(ROOT)
    files = [
        new_chapter(str(path.relative_to(ROOT)), path, pages[path], [0, 0])
        for path in sorted(pages)
    ]
    book["items"].append(new_chapter("Files of the repository", ROOT, readme, [0], files))
    json.dump(book, sys.stdout)


# mdBook first asks whether its renderer is supported. Exit code 0 means yes.
if sys.argv[1:2] != ["supports"]:
    main()
