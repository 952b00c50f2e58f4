/**
 * Apache Kafka's log as a library: opens Kafka log directories in this process, without a broker.
 *
 * <p>{@link io.klog.KlogManager} opens directories, {@link io.klog.KlogLog} is one partition, {@link io.klog.Cursor} reads
 * records, {@link io.klog.RecordBatchBuilder} gathers what is appended together. All failures are
 * {@link io.klog.KlogException}s.
 *
 * <p>{@link io.klog.Store} builds durable queues, rings, histories and tables on that log. Several processes can share them.
 *
 * <p>Managers, logs and cancel tokens are thread-safe, even against a concurrent close. Cursors and builders are not.
 * Using a closed object throws {@link io.klog.errors.KlogClosedException}, and closing twice does nothing.
 *
 * <p>Native calls use JNI before Java 22 and java.lang.foreign from then on; see {@link io.klog.Klog}. System
 * properties: {@code klog.backend} ({@code jni}, {@code ffm}, {@code auto}), {@code klog.library} (path of the native
 * library), {@code klog.library.system=true} (load it from java.library.path), {@code klog.cache.dir} (where the
 * bundled library is extracted), {@code klog.debug=true} (overwrite invalidated records, so that tests notice a late
 * use).
 */
package io.klog;
