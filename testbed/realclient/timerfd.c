/* Preloaded before libfaketime, which subtracts its offset from a timer's deadline. For a timer that is due at once,
 * the result is negative, and systemd's event loop ends. */
#include <sys/syscall.h>
#include <unistd.h>

int timerfd_settime(int timer, int flags, const void *deadline, void *previous)
{
	return syscall(SYS_timerfd_settime, timer, flags, deadline, previous);
}
