"""The manual lists every page, and the site that `make site` builds from it works from files."""

import re
import subprocess
from pathlib import Path
from urllib.parse import unquote, urlsplit

import lxml.html
import pytest
from playwright.sync_api import expect

from support import ROOT
from support.clients import chromium

PAGES = sorted(page.stem for page in (ROOT / "docs").glob("*.md") if page.name != "README.md")


def listed_in(name: str) -> list[str]:
    """The pages of docs/ in the first column of a page's tables."""
    return re.findall(r"^\| \[.*?\]\(([\w-]+)\.md\) \|", (ROOT / "docs" / name).read_text(), re.MULTILINE)


def make_site(folder):
    return subprocess.run(["make", "site", f"SITE={folder}"], cwd=ROOT, capture_output=True, text=True)


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    folder = tmp_path_factory.mktemp("the site")
    done = make_site(folder)
    assert done.returncode == 0, done.stderr
    # mdBook only warns of text that it takes for an HTML tag, and the browser then hides that text.
    assert "WARN" not in done.stderr
    return folder


def test_the_contents_list_every_page_once():
    assert sorted([*listed_in("README.md"), *listed_in("development.md")]) == PAGES


def test_the_search_covers_the_manual_but_not_the_internals(site: Path) -> None:
    (index,) = site.glob("searchindex*.js")
    indexed = set(re.findall(r'"([\w-]+)\.html#', index.read_text()))
    assert indexed == {"index", "CHANGELOG", *listed_in("README.md")}


@pytest.mark.long
def test_the_navigation_folds_the_internals_away(site: Path) -> None:
    with chromium.launch() as browser:
        page = browser.new_page(offline=True)
        internal = page.locator("#mdbook-sidebar").get_by_role("link", name="Design decisions")
        page.goto((site / "development.html").as_uri())
        expect(internal).to_be_visible()
        page.locator("#mdbook-sidebar").get_by_role("link", name="Guarantees").click()
        expect(page.locator("main h1")).to_have_text("Guarantees")
        expect(page.locator("#mdbook-sidebar").get_by_role("link", name="Developing ReplicaMQ")).to_be_visible()
        expect(internal).to_be_hidden()


def test_links_and_anchors_resolve_inside_the_site(site):
    pages = {path: lxml.html.fromstring(path.read_text()) for path in site.glob("*.html")}
    assert {path.stem for path in pages} >= set(PAGES)
    anchors = {path: set(page.xpath("//@id")) for path, page in pages.items()}
    files = {path for path in site.rglob("*") if path.is_file()}
    broken = []
    for path, page in pages.items():
        for element, _, link, _ in page.iterlinks():
            url = urlsplit(link)
            if url.netloc and element.tag == "a":
                continue
            target = (site / unquote(url.path)).resolve() if url.path else path
            if target not in files or (url.fragment and unquote(url.fragment) not in anchors.get(target, ())):
                broken.append(f"{path.name}: {link}")
    assert broken == []


@pytest.mark.long
def test_a_search_finds_a_page_offline(site):
    with chromium.launch() as browser:
        page = browser.new_page(offline=True)
        errors, requests = [], []
        page.on("pageerror", lambda error: errors.append(error))
        page.on("request", lambda request: requests.append(request.url))
        page.goto((site / "index.html").as_uri())
        page.locator("#mdbook-search-toggle").click()
        page.locator("#mdbook-searchbar").press_sequentially("autovacuum")
        page.locator("#mdbook-searchresults").get_by_role("link", name="SQL database").first.click()
        expect(page.locator("main h1")).to_have_text("SQL database")
        page.locator("#mdbook-sidebar").get_by_role("link", name="Embedding").click()
        expect(page.locator("main h1")).to_have_text("Embedding the broker")
        page.wait_for_load_state()
        assert errors == []
        assert [url for url in requests if not url.startswith(site.as_uri())] == []


@pytest.mark.long
def test_a_second_build_replaces_the_first_with_the_same_bytes(site):
    def contents():
        return {path: path.read_bytes() for path in site.rglob("*") if path.is_file()}

    before = contents()
    (site / "removed.html").write_text("a page of an earlier build")
    assert make_site(site).returncode == 0
    assert contents() == before


def test_a_directory_with_other_files_is_refused(tmp_path):
    (tmp_path / "index.html").write_text("another site")
    done = make_site(tmp_path)
    assert done.returncode != 0
    assert "holds other files" in done.stderr
    assert (tmp_path / "index.html").read_text() == "another site"
