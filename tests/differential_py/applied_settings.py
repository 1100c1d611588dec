"""Finds the settings that the report of `config convert` can call "applied".

`elements.xml` shows where each element goes. The attributes to try come from ActiveMQ's schema, and the URI options
from the names in the translator's source.
"""

import copy
import functools
import re
import subprocess
import zipfile
from pathlib import Path
from xml.etree import ElementTree as ET

from cluster_handle import binary, clean_environment

HERE = Path(__file__).parent
SOURCE = HERE.parents[1] / "broker/config/src"
SCHEMA_JAR = "/usr/share/java/activemq-spring.jar"
# These select what an element applies to, so elements.xml sets them.
NOT_VARIED = {"id", "queue", "topic", "tempQueue", "tempTopic", "destination", "physicalName", "groupClass", "uri"}
VALUES = ("true", "false", "2", "50000")


@functools.cache
def schema() -> dict[str, set[str]]:
    """The attributes of each element, without those that refer to a bean."""
    with zipfile.ZipFile(SCHEMA_JAR) as jar:
        root = ET.fromstring(jar.read("activemq.xsd"))

    def names(element: ET.Element, kind: str) -> set[str]:
        return {it.get("name", "") for it in element.iterfind(f".//{{*}}{kind}")}

    return {it.attrib["name"]: names(it, "attribute") - names(it, "element") for it in root.iterfind("{*}element")}


def literals(subject: str) -> set[str]:
    """The one-word strings in the source files whose path contains `subject`."""
    paths = (str(it.relative_to(SOURCE)) for it in SOURCE.rglob("*.rs"))
    files = [SOURCE / it for it in paths if subject in it and not re.search("test|fuzz", it)]
    return {word for it in files for word in re.findall(r'"([a-z][a-zA-Z.-]*[a-zA-Z])"', it.read_text())}


@functools.cache
def uri_options(element: str) -> list[str]:
    names = literals("connector" if element == "transportConnector" else "network")
    return sorted(
        names | {f"{prefix}.{name}" for name in names if "." not in name for prefix in ("transport", "wireFormat")}
    )


def samples() -> list[ET.Element]:
    return list(ET.parse(HERE / "elements.xml").getroot())


def canonical(setting: str) -> str:
    """URI options have the same meaning with and without their prefix."""
    return re.sub(r"\?(transport\.|wireFormat\.|auto\.)+", "?", setting)


def report(xml: Path) -> dict[str, set[str]]:
    """The settings under each heading."""
    command = [str(binary()), "config", "convert", str(xml)]
    text = subprocess.run(command, env=clean_environment(), capture_output=True, text=True, check=False).stderr
    sections = re.findall(r"^(\w.*) \(\d+\):\n((?:  .*\n)+)", text, re.MULTILINE)
    if not sections:
        refused = re.search(r"\| <(.*?)>", text)
        assert refused, text
        return {"Refused": {refused[1]}}
    return {heading: set(re.findall(r"^  \S+: <(.*?)>", lines, re.MULTILINE)) for heading, lines in sections}


def filled(sample: ET.Element, value: str, left_out: set[str]) -> ET.Element:
    """A copy in which the elements have all their other attributes and URI options too."""
    result = copy.deepcopy(sample)
    for element in result.iter():
        if element.tag == "broker" and len(element):
            continue
        for name in sorted(schema().get(element.tag, set()) - NOT_VARIED):
            if f"{element.tag} {name}" not in left_out:
                element.attrib.setdefault(name, value)
        if element.get("uri", "").endswith("?"):
            options = [name for name in uri_options(element.tag) if f"{element.tag} uri?{name}" not in left_out]
            element.attrib["uri"] += "&".join(f"{name}={value}" for name in options)
    return result


def applied(sample: ET.Element, xml: Path) -> set[str]:
    """One setting can hide another, so this repeats without those that have had an effect."""
    xml.write_bytes(ET.tostring(sample))
    found = report(xml)["Applied"]
    for value in VALUES:
        seen: set[str] = set()
        while True:
            xml.write_bytes(ET.tostring(filled(sample, value, seen)))
            sections = report(xml)
            found |= sections.get("Applied", set())
            new = {it for heading, listed in sections.items() if heading != "No effect" for it in listed} - seen
            if not new:
                assert "Applied" in sections, sections
                break
            seen |= new
    return set(map(canonical, found))
