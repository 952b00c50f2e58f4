#include "plan.h"

#include <string.h>

#include "ledger.h"
#include "require.h"

static struct group {
    char name[64];
    int calls[PHASES_MAX];
} groups[128];
static int group_count;

static uint64_t current_seed, draws;
static const struct group *chosen;
static int chosen_phase, calls_to_skip;
static bool was_reached;

/* The output function of SplitMix64. */
static uint64_t mix(uint64_t value) {
    value += 0x9e3779b97f4a7c15U;
    value = (value ^ value >> 30) * 0xbf58476d1ce4e5b9U;
    value = (value ^ value >> 27) * 0x94d049bb133111ebU;
    return value ^ value >> 31;
}

int random_below(int limit) {
    REQUIRE(limit > 0);
    return (int)(mix(mix(current_seed) + draws++) % (uint64_t)limit);
}

static void count_call(const char *name) {
    int i = 0;
    while (i < group_count && strcmp(groups[i].name, name) != 0) i++;
    REQUIRE(i < COUNT(groups));
    if (i == group_count) snprintf(groups[group_count++].name, sizeof groups->name, "%s", name);
    groups[i].calls[ledger->phase]++;
}

bool is_chosen(const char *group) {
    if (!chosen) count_call(group);
    if (!chosen || was_reached || ledger->phase < chosen_phase || strcmp(group, chosen->name) != 0) return false;
    was_reached = ledger->phase > chosen_phase || calls_to_skip-- == 0;
    return was_reached;
}

/* A group draws one lot for each power of 4 in its number of calls, and the highest lot wins. Lots depend only on the seed
 * and the name, so a group that occurs in only some runs rarely changes the choice. */
static uint64_t highest_lot(const struct group *group) {
    uint64_t lot = mix(current_seed), highest = 0;
    int calls = 0;
    for (const char *c = group->name; *c; c++) lot = mix(lot + (unsigned char)*c);
    for (int phase = 0; phase < PHASES_MAX; phase++) calls += group->calls[phase];
    for (; calls > 0; calls /= 4) {
        lot = mix(lot);
        if (lot > highest) highest = lot;
    }
    return highest;
}

void choose_call(uint64_t seed) {
    REQUIRE(group_count > 0);
    current_seed = seed;
    draws = 0;
    chosen = &groups[0];
    for (int i = 1; i < group_count; i++) {
        if (highest_lot(&groups[i]) > highest_lot(chosen)) chosen = &groups[i];
    }
    do {
        chosen_phase = random_below(PHASES_MAX);
    } while (chosen->calls[chosen_phase] == 0);
    calls_to_skip = random_below(chosen->calls[chosen_phase]);
    was_reached = false;
}
