package io.klog;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.lang.reflect.Field;
import java.nio.ByteBuffer;
import java.nio.file.Path;
import java.util.List;
import java.util.regex.Pattern;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.condition.EnabledForJreRange;
import org.junit.jupiter.api.condition.JRE;
import org.junit.jupiter.api.io.TempDir;

/** Which functions a program binds over java.lang.foreign. Each has a class, so the JVM's log of loaded classes lists them. */
@EnabledForJreRange(min = JRE.JAVA_22)
@Timeout(value = 120, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class BindingTest {
    private static final Pattern HOLDER = Pattern.compile("io\\.klog\\.Ffm(?:Functions|Backend)\\$([A-Z]\\w+) source");
    private static final int HOT_CALLS = 100_000;

    @TempDir
    Path dir;

    private List<String> bound(String backend, String program) throws IOException {
        Here.Ended ended = Here.run(
                Here.mainCommand(List.of("-Dklog.backend=" + backend, "-Xlog:class+load"), BindingTest.class, dir.toString(), program));
        assertEquals(0, ended.status(), () -> ended.output().replaceAll("(?m)^\\[.*\n", ""));
        return HOLDER.matcher(ended.output()).results().map(match -> match.group(1)).sorted().toList();
    }

    @Test
    void aShortProgramBindsOnlyWhatItCalls() throws IOException {
        List<String> bound = bound("ffm", "short");
        assertTrue(bound.containsAll(List.of("KlogManagerOpen", "KlogAppendOne", "KlogViewOpen")), bound.toString());
        assertTrue(bound.size() <= 20, bound.toString());
    }

    @Test
    void byDefaultAShortProgramBindsNothing() throws IOException {
        assertEquals(List.of(), bound("auto", "short"));
    }

    @Test
    void byDefaultHotFunctionsAreBound() throws IOException {
        assertEquals(List.of("AppendFrom", "KlogLogEndOffset", "ReadInto"), bound("auto", "hot"));
    }

    public static void main(String[] arguments) throws Exception {
        assertEquals("ffm", Klog.backend());
        try (KlogManager manager = KlogManager.open(Path.of(arguments[0])); KlogLog log = manager.logOrCreate("t", 0)) {
            log.append(null, new byte[10]);
            try (View view = log.view(0, null)) {
                assertEquals(1, view.nextOffset());
            }
            if (arguments[1].equals("hot")) {
                copyFirstBatch(log, HOT_CALLS);
                while (promotedFunctions() < 3) {
                    Thread.sleep(1);
                }
                copyFirstBatch(log, 10);
            }
        }
    }

    private static void copyFirstBatch(KlogLog log, int times) {
        ByteBuffer batch = ByteBuffer.allocateDirect(100);
        for (int n = 0; n < times; n++) {
            assertEquals(1, log.read(0, batch.clear()).batches());
            assertEquals(log.endOffset(), log.appendRaw(batch.flip(), null).firstOffset());
        }
    }

    /** By reflection, because the tests are compiled for Java 17. */
    private static long promotedFunctions() throws ReflectiveOperationException {
        Object tiers = Class.forName("io.klog.FfmFunctions").getDeclaredField("tiers").get(Library.directCalls());
        Field field = tiers.getClass().getDeclaredField("usesJni");
        field.setAccessible(true);
        boolean[] usesJni = (boolean[]) field.get(tiers);
        return IntStream.range(0, usesJni.length).filter(function -> !usesJni[function]).count();
    }
}
