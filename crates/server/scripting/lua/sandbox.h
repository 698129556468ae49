/* Redoubt's additions to Lua. */
#ifndef redoubt_sandbox_h
#define redoubt_sandbox_h

#include "lua.h"

/* lock(table, is_locked): sets whether writing to `table' is an error. */
int redoubt_lock (lua_State *L);

/* native(f), native(slot, request): creates a C function that can raise any value; see sandbox.c. */
int redoubt_native (lua_State *L);

/* The first result of a Rust function that has failed. The only userdata that scripts have is NULL. */
#define FAILED ((void *)1)

/* The function that `native' returns. */
int redoubt_call (lua_State *L);

/* The number of block sizes that have a free list; see pool.h. */
#define POOL_CLASSES 40

/* Frees the blocks in the free lists. */
void redoubt_drainpool (lua_State *L);

/* limited(bytes, handler, f, ...): like `xpcall', with a memory limit. */
int redoubt_limited (lua_State *L);

/* follow(f, count): calls `f' with `true' before each line, and with `false' every `count' instructions. */
int redoubt_follow (lua_State *L);

/* locals(level): returns the local variables of an active function as alternating names and values. */
int redoubt_locals (lua_State *L);

/*
** Re-enables the memory limit if it was enabled before Rust was called. Raises an error if memory usage exceeds the
** limit after a garbage collection.
*/
void redoubt_relimit (lua_State *L, int waslimited);

/* The memory that a script may allocate before the host is asked for more. */
#define UNASKED_BYTES (1 << 20)

/* Returns whether the limit and the host allow the state to grow by `more' bytes, and raises `granted' if so. */
int redoubt_grant (lua_State *L, size_t more);

/* Returns the hash of a string of at least 8 bytes. */
unsigned int redoubt_hash (const char *text, size_t len);

/* Calls the instruction count hook from long-running C functions. */
void redoubt_askhook (lua_State *L);

#endif
