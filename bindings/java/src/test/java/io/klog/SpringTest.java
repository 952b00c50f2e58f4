package io.klog;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.klog.errors.KlogClosedException;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import javax.tools.ToolProvider;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.context.SmartLifecycle;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.core.env.MapPropertySource;

/** Runs the README's bean in Spring. */
@Timeout(value = 60, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class SpringTest {
    @Test
    void theWorkersStartAndStopWithTheContext(@TempDir Path dir) throws Exception {
        Path source = Files.writeString(dir.resolve("Mail.java"), ExamplesTest.readmeExample("## A worker as a Spring bean"));
        assertEquals(0, ToolProvider.getSystemJavaCompiler().run(null, null, null, "--release", "17", "-cp",
                System.getProperty("java.class.path"), source.toString()));
        Store store;
        SmartLifecycle workers;
        try (URLClassLoader classes = new URLClassLoader(new URL[] {dir.toUri().toURL()}, getClass().getClassLoader());
                AnnotationConfigApplicationContext context = new AnnotationConfigApplicationContext()) {
            context.setClassLoader(classes);
            context.getEnvironment().getPropertySources()
                    .addFirst(new MapPropertySource("test", Map.of("klog.dir", dir.resolve("data").toString())));
            context.register(classes.loadClass("Mail"));
            context.refresh();
            store = context.getBean(Store.class);
            workers = context.getBean("mailWorkers", SmartLifecycle.class);
            store.topic("orders", TopicKind.QUEUE).send("order-7", "paid");
            while (!store.status().toJson().contains("\"mail\":{\"members\":1,\"lag\":0,")) {
                Thread.sleep(5);
            }
        }
        assertFalse(workers.isRunning());
        assertThrows(KlogClosedException.class, store::status);
    }
}
