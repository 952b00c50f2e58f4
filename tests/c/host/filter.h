/* Seccomp filters for the calling thread and the threads that it starts. */
#ifndef HOST_FILTER_H
#define HOST_FILTER_H

/* Allows the listed system calls. `otherwise` is the SECCOMP_RET_ action for the rest. */
void install_filter(const int *allowed, int count, unsigned otherwise);

/* Kills the process at any call that a hardened systemd service may not make. */
void install_service_filter(void);

#endif
