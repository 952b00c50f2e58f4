/* Chooses the call that fails, from the counts of a run without faults: first a group of calls, then a phase of the life
 * cycle, then an occurrence. Rare calls are therefore chosen almost as often as frequent ones. Background threads make the
 * counts vary, so a seed may choose a different call in another run. */
#ifndef HOST_PLAN_H
#define HOST_PLAN_H

#include <stdbool.h>
#include <stdint.h>

/* Until the first `choose_call`, counts the call and returns false. Afterwards returns true at most once per seed. */
bool is_chosen(const char *group);
void choose_call(uint64_t seed);
/* Returns the seed's next random number. */
int random_below(int limit);

#endif
