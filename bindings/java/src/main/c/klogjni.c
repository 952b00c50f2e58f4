/*
 * The functions of klog.h for io.klog.JniBackend: handles arrive as their ids, pointers as numbers. Nothing is copied, kept
 * or translated; klog never calls back into Java, and there are no critical regions. klog checks what it is given.
 */
#include <jni.h>
#include <stdio.h>
#include <string.h>

#include "klog.h"
#include "functions.inc"

static jlong JNICALL address(JNIEnv *env, jobject self, jobject direct) {
    (void)self;
    return (jlong)(intptr_t)(*env)->GetDirectBufferAddress(env, direct);
}

static jstring JNICALL text(JNIEnv *env, jobject self, jlong at) {
    (void)self;
    return (*env)->NewStringUTF(env, (const char *)(intptr_t)at);
}

static jlong JNICALL find_function(JNIEnv *env, jobject self, jstring name) {
    void *found = NULL;
    const char *wanted = (*env)->GetStringUTFChars(env, name, NULL);
    (void)self;
    if (wanted == NULL) {
        return 0;
    }
    for (size_t i = 0; i < sizeof symbols / sizeof *symbols; i++) {
        if (strcmp(symbols[i].name, wanted) == 0) {
            found = symbols[i].address;
        }
    }
    (*env)->ReleaseStringUTFChars(env, name, wanted);
    return (jlong)(intptr_t)found;
}

/*
 * GetDirectBufferAddress neither checks a buffer's arena nor keeps it open, and JNI has no function that does. The JDK's own
 * channels use the following members for that. They are not public API, so each is NULL if this JVM lacks it. JniBackend then
 * has the affected buffers copied.
 */
static jfieldID buffer_segment;
static jmethodID buffer_session;
static jmethodID session_acquire;
static jmethodID session_release;

/* The result of GetVersion on Java 19, the first release with java.lang.foreign. */
#define JNI_VERSION_OF_JAVA_19 0x00130000

static jclass optional_class(JNIEnv *env, const char *name) {
    jclass found = (*env)->FindClass(env, name);
    (*env)->ExceptionClear(env);
    return found;
}

static jfieldID optional_field(JNIEnv *env, jclass owner, const char *name, const char *signature) {
    jfieldID found = owner == NULL ? NULL : (*env)->GetFieldID(env, owner, name, signature);
    (*env)->ExceptionClear(env);
    return found;
}

static jmethodID optional_method(JNIEnv *env, jclass owner, const char *name, const char *signature) {
    jmethodID found = owner == NULL ? NULL : (*env)->GetMethodID(env, owner, name, signature);
    (*env)->ExceptionClear(env);
    return found;
}

static void find_arena_members(JNIEnv *env) {
    jclass buffer = optional_class(env, "java/nio/Buffer");
    jclass session;
    if ((*env)->GetVersion(env) < JNI_VERSION_OF_JAVA_19) {
        /* Java 14 to 18 have segments in an incubator module. */
        buffer_segment = optional_field(env, buffer, "segment", "Ljdk/internal/access/foreign/MemorySegmentProxy;");
        return;
    }
    session = optional_class(env, "jdk/internal/foreign/MemorySessionImpl");
    buffer_segment = optional_field(env, buffer, "segment", "Ljava/lang/foreign/MemorySegment;");
    buffer_session = optional_method(env, buffer, "session", "()Ljdk/internal/foreign/MemorySessionImpl;");
    session_acquire = optional_method(env, session, "acquire0", "()V");
    session_release = optional_method(env, session, "release0", "()V");
}

static jboolean JNICALL can_acquire_arenas(JNIEnv *env, jobject self) {
    (void)env;
    (void)self;
    return buffer_session != NULL && session_acquire != NULL && session_release != NULL;
}

static jboolean JNICALL may_have_arena(JNIEnv *env, jobject self, jobject direct) {
    (void)self;
    if (buffer_segment == NULL) {
        return (*env)->GetVersion(env) >= JNI_VERSION_OF_JAVA_19;
    }
    return (*env)->GetObjectField(env, direct, buffer_segment) != NULL;
}

static jobject JNICALL acquire_arena(JNIEnv *env, jobject self, jobject direct) {
    jobject session;
    if (!may_have_arena(env, self, direct)) {
        return NULL;
    }
    session = (*env)->CallObjectMethod(env, direct, buffer_session);
    if (!(*env)->ExceptionCheck(env) && session != NULL) {
        (*env)->CallVoidMethod(env, session, session_acquire);
    }
    return session;
}

static void JNICALL release_arena(JNIEnv *env, jobject self, jobject session) {
    (void)self;
    (*env)->CallVoidMethod(env, session, session_release);
}

static const JNINativeMethod others[] = {
    { (char *)"canAcquireArenas", (char *)"()Z", (void *)can_acquire_arenas },
    { (char *)"mayHaveArena", (char *)"(Ljava/nio/ByteBuffer;)Z", (void *)may_have_arena },
    { (char *)"acquireArena", (char *)"(Ljava/nio/ByteBuffer;)Ljava/lang/Object;", (void *)acquire_arena },
    { (char *)"releaseArena", (char *)"(Ljava/lang/Object;)V", (void *)release_arena },
    { (char *)"address", (char *)"(Ljava/nio/ByteBuffer;)J", (void *)address },
    { (char *)"text", (char *)"(J)Ljava/lang/String;", (void *)text },
    { (char *)"findFunction", (char *)"(Ljava/lang/String;)J", (void *)find_function },
};

/* Returns the system property in which JniBackend names its package, or NULL. An exception may be pending then. */
static jstring package_property(JNIEnv *env) {
    jclass system = (*env)->FindClass(env, "java/lang/System");
    jmethodID get = system == NULL ? NULL : (*env)->GetStaticMethodID(env, system, "getProperty", "(Ljava/lang/String;)Ljava/lang/String;");
    jstring key = get == NULL ? NULL : (*env)->NewStringUTF(env, "klog.jni.package");
    return key == NULL ? NULL : (jstring)(*env)->CallStaticObjectMethod(env, system, get, key);
}

/* Finds a class of klog. Without the property, as when the program loads this file itself, the package is io.klog. */
static jclass find_class(JNIEnv *env, const char *simple_name) {
    char name[1024];
    int length;
    const char *package;
    jstring property = package_property(env);
    if ((*env)->ExceptionCheck(env)) {
        return NULL;
    }
    package = property == NULL ? "io/klog/" : (*env)->GetStringUTFChars(env, property, NULL);
    if (package == NULL) {
        return NULL;
    }
    length = snprintf(name, sizeof name, "%s%s", package, simple_name);
    if (property != NULL) {
        (*env)->ReleaseStringUTFChars(env, property, package);
    }
    return length < 0 || (size_t)length >= sizeof name ? NULL : (*env)->FindClass(env, name);
}

static int bind(JNIEnv *env, const char *simple_name, const JNINativeMethod *methods, size_t bytes) {
    jclass of = find_class(env, simple_name);
    return of != NULL && (*env)->RegisterNatives(env, of, methods, (jint)(bytes / sizeof *methods)) == JNI_OK;
}

/* Binds here, not by the names of functions: the classes are those of the loader that loads this file, whatever thread asks. */
JNIEXPORT jint JNICALL JNI_OnLoad(JavaVM *vm, void *reserved) {
    JNIEnv *env;
    klog_error err = KLOG_INIT(klog_error);
    (void)reserved;
    if ((*vm)->GetEnv(vm, (void **)&env, JNI_VERSION_1_8) != JNI_OK) {
        return JNI_ERR;
    }
    if (klog_abi_check(KLOG_ABI, KLOG_LAYOUT_HASH, &err) != KLOG_OK) {
        jclass link_error = (*env)->FindClass(env, "java/lang/UnsatisfiedLinkError");
        if (link_error != NULL) {
            (*env)->ThrowNew(env, link_error, err.message);
        }
        return JNI_ERR;
    }
    find_arena_members(env);
    if (!bind(env, "JniFunctions", functions, sizeof functions) || !bind(env, "JniBackend", others, sizeof others)) {
        return JNI_ERR;
    }
    return JNI_VERSION_1_8;
}
