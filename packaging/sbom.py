"""Writes the CycloneDX software bill of materials (SBOM) of a release, for `cargo xtask release`.

Usage: sbom.py TARGET VERSION COMMIT TIME OUTPUT SERVER OPERATOR

The graph comes from `cargo tree`, which resolves features for one package as its build does; `cargo metadata` would
merge those of the workspace. Build dependencies and macros are not part of a binary, and are omitted.
"""

import hashlib
import re
import subprocess
import sys
import uuid
from datetime import UTC, datetime
from pathlib import Path

from cyclonedx.model import HashAlgorithm, HashType, Property
from cyclonedx.model.bom import Bom
from cyclonedx.model.component import Component, ComponentType
from cyclonedx.model.license import LicenseExpression
from cyclonedx.output.json import JsonV1Dot6
from cyclonedx.schema import SchemaVersion
from cyclonedx.validation.json import JsonStrictValidator
from packageurl import PackageURL

# Depth, name, version, the directory of a workspace member, and license.
TREE_LINE = re.compile(r"(\d+)(\S+) v(\S+)( \(.*\))?\|(.*?)(?: \(\*\))?")


def run(*args: str) -> str:
    return subprocess.run(args, check=True, stdout=subprocess.PIPE, text=True).stdout


def component(kind: str, name: str, version: str | None, license: str) -> Component:
    """Returns a component whose package URL has the type `kind`."""
    purl = PackageURL(type=kind, name=name, version=version)
    # Older crates separate alternatives with a slash, which SPDX does not allow.
    licenses = [LicenseExpression(re.sub(r" ?/ ?", " OR ", license))]
    return Component(name=name, version=version, purl=purl, bom_ref=str(purl), licenses=licenses)


def add_binary(bom: Bom, known: dict[str, Component], package: str, target: str, path: str) -> Component:
    """Adds the binary of `package` with the crates that it links, and returns its component."""
    tree = run(
        "cargo", "tree", "--locked", "--package", package, "--target", target,
        "--edges", "normal,no-proc-macro", "--prefix", "depth", "--format", "{p}|{l}", "--color", "never",
    )
    ancestors: list[Component] = []
    for line in tree.splitlines():
        match = TREE_LINE.fullmatch(line) or sys.exit(f"cannot parse this line of `cargo tree`: {line}")
        depth, name, version, directory, license = match.groups()
        # A workspace member must not be mistaken for the crate of that name on crates.io.
        if directory:
            name = Path(path).name if depth == "0" else f"redoubt-{name}"
        crate = component("generic" if directory else "cargo", name, version, license)
        crate = known.setdefault(str(crate.purl), crate)
        del ancestors[int(depth):]
        if ancestors:
            bom.register_dependency(ancestors[-1], [crate])
        else:
            crate.type = ComponentType.APPLICATION
            digest = hashlib.sha256(Path(path).read_bytes()).hexdigest()
            crate.hashes.add(HashType(alg=HashAlgorithm.SHA_256, content=digest))
        ancestors.append(crate)
    return ancestors[0]


def main(target: str, version: str, commit: str, time: str, output: str, server: str, operator: str) -> None:
    bom = Bom()
    known: dict[str, Component] = {}
    binaries = [add_binary(bom, known, *each) for each in [("redoubt", target, server), ("operator", target, operator)]]

    # Code that is linked without being a crate of the graph. jemalloc and AWS-LC are parts of their `-sys` crates.
    lua = component("generic", "lua", "5.1.5", "MIT")
    bom.register_dependency(known[f"pkg:generic/redoubt-scripting@{version}"], [lua])
    runtime = [component("generic", "rust-std", run("rustc", "--version").split()[1], "MIT OR Apache-2.0")]
    if target.endswith("musl"):
        # The toolchain provides musl, and does not report its version.
        runtime.append(component("generic", "musl", None, "MIT"))
    for binary in binaries:
        bom.register_dependency(binary, runtime)
    bom.components = [*known.values(), lua, *runtime]

    release = Component(name="Redoubt", version=version, type=ComponentType.APPLICATION, bom_ref="release")
    release.licenses.add(LicenseExpression("Apache-2.0"))
    properties = {"redoubt:target": target, "redoubt:commit": commit}
    release.properties = [Property(name=name, value=value) for name, value in properties.items() if value]
    bom.metadata.component = release
    bom.register_dependency(release, binaries)
    # The same binaries yield the same file.
    bom.metadata.timestamp = datetime.fromtimestamp(int(time), UTC)
    bom.serial_number = uuid.uuid5(uuid.NAMESPACE_OID, "".join(binary.hashes[0].content for binary in binaries))

    text = JsonV1Dot6(bom).output_as_string(indent=2)
    if error := JsonStrictValidator(SchemaVersion.V1_6).validate_str(text):
        sys.exit(f"The SBOM violates the CycloneDX schema: {error}")
    Path(output).write_text(text + "\n")


main(*sys.argv[1:])
