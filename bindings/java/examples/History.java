import io.klog.BackupOptions;
import io.klog.KlogException;
import io.klog.KlogJob;
import java.nio.file.Path;
import java.nio.file.Paths;
import java.time.Duration;

/**
 * Adds the new records of DIR to the history in TARGET, which keeps them for 90 days. Run it every minute, beside the sample Recorder.
 * Usage: History DIR TARGET
 */
public final class History {
    private History() {
    }

    /** Takes two directories. */
    public static void main(String[] args) throws InterruptedException {
        if (args.length != 2 || args[0].startsWith("-")) {
            System.err.println("Usage: History DIR TARGET");
            System.exit(2);
        }
        Path dir = Paths.get(args[0]);
        Path target = Paths.get(args[1]);
        try (KlogJob job = KlogJob.backup(dir, target, new BackupOptions().keep(Duration.ofDays(90)))) {
            job.await(null);
        } catch (KlogException e) {
            System.err.println("history: " + e.getMessage());
            System.exit(1);
        }
    }
}
