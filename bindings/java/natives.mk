# What the Maven build needs and javac cannot make: the native library for the jar, and the Java classes that are
# made of klog.h. pom.xml calls this; paths are relative to this folder.
#
#   KLOG_ARCHIVE   libklog.a, where it is built elsewhere; else cargo builds one
#   JAVA_HOME      a JDK, for its jni.h
#   OBJCOPY        removes the line tables in place of the linker. Zig needs it, because its linker would remove the symbols too
#   KLOG_NATIVES_BUILT   set by `make dist`, which has already built the target `library` for each platform
CC ?= cc
ROOT := ../..
OUT := target
CARGO_OUT := $(or $(CARGO_TARGET_DIR),$(ROOT)/target)
KLOG_ARCHIVE ?= $(CARGO_OUT)/quick/libklog.a
JAVA_HOME ?= $(shell /usr/libexec/java_home 2>/dev/null || dirname $$(dirname $$(readlink -f $$(command -v javac))))
STRICT := -std=c99 -Wall -Wextra -Werror

PLATFORM := $(shell $(dir $(lastword $(MAKEFILE_LIST)))$(ROOT)/packaging/platform $(CC))
NATIVE := $(OUT)/classes/META-INF/native/$(PLATFORM)
OBJECT := $(OUT)/klogjni-$(PLATFORM).o
ifeq ($(filter macos-%,$(PLATFORM)),)
LIBRARY := $(NATIVE)/libklogjni.so
EXPORTS := src/main/c/klogjni.map
LINK := -Wl,--version-script=$(EXPORTS) -Wl,--gc-sections -Wl,--no-undefined -Wl,-z,nodelete -lpthread -ldl -lm
# The symbols stay in the library, where a JVM's crash report looks for them.
ifdef OBJCOPY
STRIP_DEBUG := $(OBJCOPY) --strip-debug $(LIBRARY)
else
LINK += -Wl,--strip-debug
endif
else
LIBRARY := $(NATIVE)/libklogjni.dylib
EXPORTS := src/main/c/klogjni.symbols
LINK := -Wl,-dead_strip
# Zig has no export lists.
ifneq ($(firstword $(CC)),zig)
LINK += -Wl,-exported_symbols_list,$(EXPORTS)
endif
endif
HEADERS := $(ROOT)/include/klog.h $(ROOT)/include/klog_store.h

# What is made of klog.h: its layout, and what calls its functions.
MADE := $(OUT)/generated-sources/header/io/klog
LAYOUT := $(MADE)/Layout.java
BLOCKING := $(MADE)/BlockingFunctions.java
FUNCTIONS := $(MADE)/Functions.java $(MADE)/JniFunctions.java $(OUT)/generated-sources/ffm/io/klog/FfmFunctions.java

.PHONY: all library archive always
all: $(if $(KLOG_NATIVES_BUILT),,library) $(LAYOUT) $(FUNCTIONS) $(BLOCKING)
	@# Else the summary of the next run counts the failures of the last one.
	@rm -rf $(OUT)/failsafe-reports

library: $(LIBRARY).sha256

ifeq ($(origin KLOG_ARCHIVE),file)
# cargo knows whether there is something to do.
$(KLOG_ARCHIVE): archive
archive:
	cd $(ROOT) && KLOG_PROFILE=quick packaging/build --quiet
endif

$(MADE)/Functions.java: AS := interface
$(MADE)/JniFunctions.java: AS := jni
$(OUT)/generated-sources/ffm/io/klog/FfmFunctions.java: AS := ffm
$(OUT)/functions.inc: AS := c
$(FUNCTIONS) $(OUT)/functions.inc: src/main/c/functions.awk $(HEADERS)
	mkdir -p $(dir $@)
	awk -v as=$(AS) -f src/main/c/functions.awk $(HEADERS) > $@.new
	mv $@.new $@

$(BLOCKING): src/main/c/blocking.awk $(HEADERS)
	mkdir -p $(dir $@)
	awk -f src/main/c/blocking.awk $(HEADERS) > $@.new
	mv $@.new $@

$(OBJECT): src/main/c/klogjni.c $(OUT)/functions.inc $(HEADERS)
	$(CC) $(STRICT) -O2 -fPIC -I$(OUT) -I$(ROOT)/include -I$(JAVA_HOME)/include \
		-I$(JAVA_HOME)/include/linux -I$(JAVA_HOME)/include/darwin -c $< -o $@

# Relinks when another archive is chosen, so that the test build never ends up in an installed jar.
$(OUT)/archive-path: always
	@mkdir -p $(OUT)
	@echo '$(KLOG_ARCHIVE)' | cmp -s - $@ || echo '$(KLOG_ARCHIVE)' > $@

# Never unloaded: the library's threads, and destructors of thread locals, run until the process ends.
$(LIBRARY): $(OBJECT) $(EXPORTS) $(KLOG_ARCHIVE) $(OUT)/archive-path
	mkdir -p $(NATIVE)
	$(CC) -shared -o $@ $(OBJECT) $(KLOG_ARCHIVE) $(LINK) $(LDFLAGS)
	$(STRIP_DEBUG)

$(LIBRARY).sha256: $(LIBRARY)
	{ sha256sum 2>/dev/null || shasum -a 256; } < $< | cut -d ' ' -f 1 > $@

$(LAYOUT): src/main/c/layout.c src/main/c/layout.inc $(HEADERS)
	mkdir -p $(dir $@)
	$(CC) $(STRICT) -I$(ROOT)/include src/main/c/layout.c -o $(OUT)/layout
	$(OUT)/layout > $@.new
	mv $@.new $@
