"""Describes certificates as OpenSSL prints them."""
import re
import ssl
import subprocess

DAY = 86400


def describe(path):
    """Returns a certificate's cells for the table that providers/tests/x509/golden.rs reads."""
    command = ["openssl", "x509", "-in", path, "-noout", "-text", "-serial"]
    text = subprocess.run(command, text=True, stdout=subprocess.PIPE, check=True).stdout

    def field(heading):
        return re.search(rf"^ *{heading} *[:=] *(.*)$", text, re.M)[1]

    def name(heading):
        # OpenSSL writes `CN = a` up to 3.1 and `CN=a` after.
        return re.sub(" ?= ?", " = ", field(heading))

    found = extensions(text)
    seconds = ssl.cert_time_to_seconds(field("Not After"))
    seconds -= ssl.cert_time_to_seconds(field("Not Before"))
    authority_id = found.get("Authority Key Identifier", "-").removeprefix("keyid:")
    subject_id = found.get("Subject Key Identifier", "-")
    key = path.with_suffix(".key")
    return {
        "subject": name("Subject"),
        "issuer": name("Issuer"),
        "SAN (in order)": found.get("Subject Alternative Name", "-"),
        "KU": found.get("Key Usage", "-"),
        "EKU": found.get("Extended Key Usage", "-"),
        "BC": found.get("Basic Constraints", "-"),
        "key": f"{field('Public Key Algorithm')} {field('Public-Key').strip('()')}",
        "sig": field("Signature Algorithm"),
        "validity": f"{seconds}s ({seconds / DAY:.4f} d)",
        "serial hex": f"{field('serial')} ({len(field('serial')) // 2} B)",
        "AKI/SKI": f"AKI {authority_id[:8]}.. SKI {subject_id[:8]}",
        "mode crt/key": f"{mode(path)}/{mode(key) if key.exists() else '-'}",
        "key PEM": key.read_text().splitlines()[0] if key.exists() else "-",
        "ext order": " > ".join(["extensions", *found]),
        "ver": field("Version"),
    }


def extensions(text):
    """Returns the value of each extension by name. A critical one starts with `critical: `."""
    section = text.split("X509v3 extensions:\n")[1]
    found = re.findall(r"^ {12}(?:X509v3 )?(\S.*): ?(critical)?\n +(.*)", section, re.M)
    return {name: f"critical: {value}" if critical else value for name, critical, value in found}


def mode(path):
    return f"{path.stat().st_mode & 0o777:o}"


def summary(path):
    """Returns what must be equal in Quorate's and kubeadm's certificates, one field per line."""
    cells = describe(path)
    # The order of extensions has no meaning, and Quorate's differs from kubeadm's.
    cells["ext order"] = ", ".join(sorted(cells["ext order"].split(" > ")))
    if path.name == "ca.crt":
        # Quorate keeps the CA key in the state, and kubeadm writes it to the host.
        cells["mode crt/key"] = mode(path)
        del cells["key PEM"]
    return without_random_values("\n".join(f"{name}: {cell}" for name, cell in cells.items()))


def table(directory, names):
    """Returns a Markdown table with one row for each certificate."""
    rows = [{"file": name, **describe(directory / name)} for name in names]
    lines = [f"| {' | '.join(cells)} |" for cells in [rows[0], *(row.values() for row in rows)]]
    lines.insert(1, "|---" * len(rows[0]) + "|")
    return "\n".join(lines) + "\n"


def without_random_values(text):
    """Masks serial numbers and key IDs, and rounds validity periods to five minutes.

    kubeadm backdates certificates by five minutes, and some releases also add the age of the CA.
    """
    text = re.sub(r"[0-9A-F]+ \(\d+ B\)", "SERIAL", text)
    text = re.sub(r"(?<=[AS]KI )[0-9A-F:]{8}", "ID", text)
    return re.sub(r"(\d+)s \(\S+ d\)", lambda found: f"{round(int(found[1]) / 300) * 5} min", text)
