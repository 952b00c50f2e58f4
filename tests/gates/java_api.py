#!/usr/bin/env python3
"""The Java gate: japicmp against the classes of the released jar, for binary and source compatibility."""

import functools
import os
import re
import shutil

from gate import RELEASED, ROOT, edited, main, run, scratch

VERSION = "0.23.1"
JAPICMP = ROOT / f"target/tools/japicmp-{VERSION}-jar-with-dependencies.jar"
JDK = os.environ["JAVA_HOME"] + "/bin/" if os.environ.get("JAVA_HOME") else ""
JAVAC = [JDK + "javac", "-J-XX:TieredStopAtLevel=1", "--release", "8", "-g:none", "-encoding", "UTF-8"]


@functools.cache
def classes(root):
    """Compiles the binding without its native library."""
    binding, out = root / "bindings/java", scratch()
    names = ("Layout", "Functions", "JniFunctions", "BlockingFunctions")
    generated = [out / f"generated-sources/header/io/klog/{name}.java" for name in names]
    run("make", "--file=natives.mk", f"OUT={out}", *generated, cwd=binding)
    compiled = scratch()
    run(*JAVAC, "-d", compiled, *generated, *(binding / "src/main/java").rglob("*.java"))
    return compiled


def jar(directory, file):
    run(JDK + "jar", "cMf", file, "-C", directory, ".")
    return file


def compare(directory):
    if not JAPICMP.exists():
        run("mvn", "--quiet", "--batch-mode", "org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy",
            f"-Dartifact=com.github.siom79.japicmp:japicmp:{VERSION}:jar:jar-with-dependencies",
            f"-DoutputDirectory={JAPICMP.parent}")
    report = run(JDK + "java", "-XX:TieredStopAtLevel=1", "-jar", JAPICMP, "--only-modified",
                 "--old", RELEASED / "java.jar", "--new", jar(directory, scratch() / "new.jar"))
    # japicmp marks a binary incompatibility with ! and a source incompatibility with *.
    return "\n".join(re.findall(r"^\s*[-+*=]{3}[!*].*", report, re.M))


def check_planted(old, new):
    planted = shutil.copytree(classes(ROOT), scratch() / "classes")
    source = scratch() / "Klog.java"
    source.write_text(edited((ROOT / "bindings/java/src/main/java/io/klog/Klog.java").read_text(), old, new))
    run(*JAVAC, "-cp", planted, "-d", planted, source)
    return compare(planted)


main(
    lambda root: jar(classes(root), RELEASED / "java.jar"), lambda: compare(classes(ROOT)), check_planted,
    breaks={"removed method": (" codecs()", " planted()"), "checked exception": (" codecs()", " codecs() throws Exception")},
    additions={"new method": ("public static", "public static void planted() {} public static")},
)
