import io.klog.*;
import io.klog.errors.OutcomeUnknownException;
import java.nio.file.Paths;
import java.time.Duration;
import java.util.concurrent.FutureTask;

/** The Java process of check.py, which describes what it does and prints. Usage: Member DIR NAME */
public class Member {
    public static void main(String[] args) throws InterruptedException {
        try (Store store = Store.open(Paths.get(args[0]), new StoreOptions().maxBytes(8 << 20)); CancelToken stop = new CancelToken()) {
            Topic transfers = store.topic("transfers", TopicKind.QUEUE, new TopicOptions().partitions(2));
            Topic balances = store.topic("balances", TopicKind.TABLE);
            Topic ledger = store.topic("ledger", TopicKind.HISTORY);
            new Thread(() -> {
                sendUntilInputEnds(transfers, args[1]);
                stop.cancel();
            }).start();
            transfers.work("bank", 2, job -> {
                String id = job.valueText().trim();
                int n = Integer.parseInt(id.split("-")[0]);
                print("ran " + id);
                try {
                    store.update(tx -> {
                        add(tx, balances, account(n), -n);
                        add(tx, balances, account(n / 3), n);
                        tx.send(ledger, null, id);
                        tx.ack(job);
                    });
                } catch (RuntimeException failure) {
                    print(failure instanceof OutcomeUnknownException ? "unknown-transfer " + id : "failed " + failure);
                    throw failure;
                }
            }, new SubscribeOptions().attempts(100).delays(Duration.ofMillis(10)), stop);
        } catch (KlogException failure) {
            print("failed " + failure);
        }
    }

    private static void sendUntilInputEnds(Topic transfers, String name) {
        FutureTask<Integer> input = new FutureTask<>(System.in::read);
        new Thread(input).start();
        for (int n = 1; !input.isDone(); n++) {
            String id = n + "-" + name;
            print("sending " + id);
            try {
                transfers.send(account(n), String.format("%-4096s", id));
                print("sent " + id);
                Thread.sleep(10);
            } catch (OutcomeUnknownException unknown) {
                print("unknown " + id);
            } catch (InterruptedException | KlogException failure) {
                print("failed " + failure);
                return;
            }
        }
    }

    private static void add(Tx tx, Topic balances, String account, long amount) {
        Message old = tx.get(balances, account);
        tx.send(balances, account, Long.toString(amount + (old == null ? 0 : Long.parseLong(old.valueText()))));
    }

    private static String account(int n) {
        return Integer.toString(n % 10);
    }

    /** Writes a line at once, so that a kill cannot split it. */
    private static void print(String line) {
        System.out.print(line + "\n");
    }
}
