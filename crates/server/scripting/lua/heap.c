/*
** The C side of src/heap.rs, whose header states the rules. Rust calls only the functions whose names start with
** `redoubt_heap_', and none of them raises an error: the memory limit is off, the allocator aborts instead of failing,
** and Lua code runs only under `lua_pcall'. Errors are raised by `direct', after Rust has returned.
*/

#include <stddef.h>

#include "sandbox.h"
#include "ldo.h"
#include "lgc.h"
#include "lstate.h"
#include "lstring.h"
#include "ltable.h"
#include "lvm.h"

/* `Value' in Rust. */
typedef struct RustValue {
  int type;
  union { _Bool boolean; lua_Number number; GCObject *object; } as;
} RustValue;

/* `Bytes' in Rust. */
typedef struct RustBytes {
  const char *start;
  size_t len;
} RustBytes;

/* `Status' in Rust. */
enum { RUST_RETURNED, RUST_RAISED, RUST_FAILED, RUST_FULL, RUST_PANICKED };

/* The first field of `DirectFunction' in Rust. */
typedef int (*RustEntry) (const void *function, lua_State *L, size_t count);

_Static_assert(offsetof(TString, tsv.len) == 16 && sizeof(TString) == 24, "`StringHeader' in Rust");

static void torust (const TValue *from, RustValue *to) {
  to->type = ttype(from);
  if (ttisboolean(from)) to->as.boolean = bvalue(from) != 0;
  else memcpy(&to->as, &from->value, sizeof(to->as));
}

static void fromrust (const RustValue *from, TValue *to) {
  switch (from->type) {
    case LUA_TBOOLEAN: setbvalue(to, from->as.boolean); break;
    case LUA_TLIGHTUSERDATA: setpvalue(to, NULL); break;
    case LUA_TNUMBER: setnvalue(to, from->as.number); break;
    case LUA_TSTRING: case LUA_TTABLE: to->value.gc = from->as.object; to->tt = from->type; break;
    default: setnilvalue(to);
  }
}

size_t redoubt_heap_used (lua_State *L) { return G(L)->totalbytes; }

_Bool redoubt_heap_haschangedlibrary (lua_State *L) { return G(L)->haschangedlibrary; }

size_t redoubt_heap_limit (lua_State *L) { return G(L)->limit; }

_Bool redoubt_heap_grant (lua_State *L, size_t more) {
  return G(L)->totalbytes + more <= G(L)->granted || redoubt_grant(L, more);
}

TString *redoubt_heap_string (lua_State *L, const char *start, size_t len) {
  return luaS_newlstr(L, start, len);
}

Table *redoubt_heap_table (lua_State *L, int elements, int fields) {
  return luaH_new(L, elements, fields);
}

/* The table is new, and therefore white, so no write barrier is needed. */
void redoubt_heap_set (lua_State *L, Table *t, const RustValue *key, const RustValue *value) {
  TValue converted;
  fromrust(key, &converted);
  fromrust(value, luaH_set(L, t, &converted));
}

/* Both tables are new. The metatable becomes read-only. */
void redoubt_heap_setmetatable (Table *t, Table *metatable) {
  metatable->readonly = 1;
  metatable->flags = 0;
  t->metatable = metatable;
}

Table *redoubt_heap_metatable (Table *t) { return t->metatable; }

int redoubt_heap_length (Table *t) { return luaH_getn(t); }

void redoubt_heap_element (Table *t, int at, RustValue *value) {
  torust(luaH_getnum(t, at), value);
}

void redoubt_heap_field (lua_State *L, Table *t, const char *name, size_t len, RustValue *value) {
  int isempty = t->lsizenode == 0 && ttisnil(gval(gnode(t, 0)));
  torust(isempty ? luaO_nilobject : luaH_getstr(t, luaS_newlstr(L, name, len)), value);
}

/* Finds the first pair from position `at', in the order of `next'. Returns the position after it, or 0. */
size_t redoubt_heap_next (Table *t, size_t at, RustValue pair[2]) {
  size_t elements = (size_t)t->sizearray;
  for (; at < elements; at++) {
    if (ttisnil(&t->array[at])) continue;
    pair[0].type = LUA_TNUMBER;
    pair[0].as.number = cast_num(at + 1);
    torust(&t->array[at], &pair[1]);
    return at + 1;
  }
  for (; at - elements < (size_t)sizenode(t); at++) {
    Node *node = gnode(t, at - elements);
    if (ttisnil(gval(node))) continue;
    torust(key2tval(node), &pair[0]);
    torust(gval(node), &pair[1]);
    return at + 1;
  }
  return 0;
}

/* Converts a number to a string, or a numeric string to a number. */
void redoubt_heap_coerce (lua_State *L, RustValue *value) {
  TValue own, number;
  fromrust(value, &own);
  if (luaV_tostring(L, &own)) torust(&own, value);
  else if (luaV_tonumber(&own, &number) != NULL) torust(&number, value);
}

void redoubt_heap_argument (lua_State *L, size_t at, RustValue *value) {
  torust(L->base + at, value);
}

void redoubt_heap_push (lua_State *L, const RustValue *value) {
  fromrust(value, L->top);
  incr_top(L);
  if (L->ci->top < L->top) L->ci->top = L->top;
}

/* Does the collector's work for everything that was allocated while it could not run. */
static void catchup (lua_State *L) {
  while (G(L)->totalbytes >= G(L)->GCthreshold && !G(L)->pins) {
    luaC_step(L);
    if (G(L)->gcstate == GCSpause) break;
  }
}

static int callpinned (lua_State *L, int count) {
  const RustEntry *function = pvalue(&curr_func(L)->c.upvalue[2]);
  int status;
  G(L)->pins++;
  status = (*function)(function, L, (size_t)count);
  G(L)->pins--;
  return status;
}

/* Calls the Rust function in the third upvalue. The first two are those of `redoubt_call', which raises its failure. */
static int direct (lua_State *L) {
  int count = lua_gettop(L), waslimited = G(L)->islimited, status;
  G(L)->islimited = 0;
  status = callpinned(L, count);
  if (status == RUST_FULL) {  /* the memory may have been garbage */
    lua_settop(L, count);
    luaC_fullgc(L);
    status = callpinned(L, count);
  }
  if (status == RUST_PANICKED) {  /* scripts cannot catch a userdata */
    setuvalue(L, L->top, luaS_newudata(L, 0, hvalue(gt(L))));
    incr_top(L);
    return lua_error(L);
  }
  if (status == RUST_FAILED || status == RUST_FULL) lua_settop(L, 0);
  catchup(L);
  if (status == RUST_FAILED || status == RUST_FULL) {
    G(L)->islimited = (lu_byte)waslimited;
    return redoubt_call(L);
  }
  redoubt_relimit(L, waslimited);
  return status == RUST_RAISED ? lua_error(L) : lua_gettop(L) - count;
}

/* (failure, nil, pointer): returns a Lua function for a `DirectFunction', which `failure' keeps alive. */
int redoubt_direct (lua_State *L) {
  lua_pushcclosure(L, direct, 3);
  return 1;
}

/* Fills the array part of `t'. A string that is already in its place is not hashed again. */
static Table *filllist (lua_State *L, Table *t, const RustBytes *words) {
  int i;
  for (i = 0; i < t->sizearray; i++) {
    TValue *element = &t->array[i];
    if (ttisstring(element) && tsvalue(element)->len == words[i].len &&
        memcmp(svalue(element), words[i].start, words[i].len) == 0) continue;
    setsvalue(L, element, luaS_newlstr(L, words[i].start, words[i].len));
    luaC_barriert(L, t, element);
  }
  return t;
}

/* Returns whether a table has the shape that `luaH_new' gives it for `count' elements. */
static int isplain (const Table *t, int count) {
  return t->sizearray == count && t->lsizenode == 0 && ttisnil(gkey(gnode(t, 0))) &&
         t->metatable == NULL;
}

/*
** Stores arguments in the global array `name'. The array of the previous script is reused if its shape is unchanged. A
** script cannot retain it, because scripts cannot write to anything that outlives them.
*/
static void setlist (lua_State *L, TString *name, const RustBytes *words, int count) {
  Table *globals = hvalue(gt(L));
  TValue *list = luaH_setstr(L, globals, name);
  if (!ttistable(list) || !isplain(hvalue(list), count)) {
    sethvalue(L, list, luaH_new(L, count, 0));
    luaC_barriert(L, globals, list);
  }
  filllist(L, hvalue(list), words);
}

/* `Passing' in Rust. */
enum { PASS_GLOBALS, PASS_PARAMETERS, PASS_NILS };

/*
** Calls the function on top of the stack, with the error handler below it and a memory limit. Replaces the function by
** its result or error, and returns whether it is a result. The heap is then pinned until `redoubt_heap_finish'.
*/
_Bool redoubt_heap_run (lua_State *L, size_t limit, _Bool (*reserve) (size_t, size_t), int passing,
                        const RustBytes *words, int keys, int args, RustValue *result) {
  int handler = lua_gettop(L) - 1, status;
  if (passing == PASS_GLOBALS) {
    setlist(L, luaS_newliteral(L, "KEYS"), words, keys);
    setlist(L, luaS_newliteral(L, "ARGV"), words + keys, args);
  }
  else lua_settop(L, handler + 3);
  if (passing == PASS_PARAMETERS) {
    sethvalue(L, L->top - 2, filllist(L, luaH_new(L, keys, 0), words));
    sethvalue(L, L->top - 1, filllist(L, luaH_new(L, args, 0), words + keys));
  }
  G(L)->limit = limit;
  catchup(L);  /* the only finalizers are those of `mlua', which do not fail, and the stack is empty */
  G(L)->reserve = reserve;
  G(L)->base = G(L)->totalbytes;
  G(L)->granted = G(L)->base + UNASKED_BYTES < limit ? G(L)->base + UNASKED_BYTES : limit;
  G(L)->islimited = 1;
  G(L)->isloading = passing == PASS_NILS;
  G(L)->haschangedlibrary = 0;
  status = lua_pcall(L, lua_gettop(L) - handler - 1, 1, handler);
  G(L)->isloading = 0;
  G(L)->islimited = 0;
  G(L)->pins++;
  torust(L->top - 1, result);
  return status == 0;
}

void redoubt_heap_finish (lua_State *L) {
  G(L)->pins--;
  lua_settop(L, 0);
}
