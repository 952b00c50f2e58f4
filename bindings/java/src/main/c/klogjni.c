/*
 * The functions of klog.h for io.klog.JniBackend: handles arrive as their ids, pointers as numbers. Nothing is copied, kept
 * or translated; there are no callbacks into Java and no critical regions. klog checks what it is given.
 */
#include <jni.h>
#include <stdio.h>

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

static const JNINativeMethod others[] = {
    { (char *)"address", (char *)"(Ljava/nio/ByteBuffer;)J", (void *)address },
    { (char *)"text", (char *)"(J)Ljava/lang/String;", (void *)text },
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
    if (!bind(env, "JniFunctions", functions, sizeof functions) || !bind(env, "JniBackend", others, sizeof others)) {
        return JNI_ERR;
    }
    return JNI_VERSION_1_8;
}
