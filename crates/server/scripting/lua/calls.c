/*
** The fast path between scripts and Rust: the arguments of a command, its reply, and the keys and arguments of a
** script.
**
** Arguments are passed to Rust as one string, which Rust copies: their number, the end offset of each, and then their
** bytes. Numbers are native-endian 32-bit integers, and offsets count from the first byte of the string. An argument
** that Rust has to format is a native double, and the indexes of those arguments follow the last one. A short
** string is not interned by Lua; it is rewritten for each command in a scratch buffer that no other code sees.
**
** Rust passes bytes as a pointer in a light userdata. The memory stays valid while it is read:
**
** 1. The arguments of a script belong to its `Runtime', which is borrowed and does not modify them until the script
**    has ended. They are read before the script starts.
** 2. A reply is in a buffer that only the next command modifies, and `redoubt_command' reads it before returning. No
**    command can run in between, because only Lua instructions call commands and none run there: only strings and
**    tables without metatables are built, the hook is disabled while the memory limit is off, and the collector
**    finalizes only Rust values, because scripts have no `newproxy'. Coroutines therefore do not matter either.
** 3. A host cannot call a script, because it would have to borrow the `Runtime' again.
** 4. An error, a kill or a panic in Rust unwinds past `lua_call' before a pointer is returned. An error raised while a
**    reply is being read exits the reader, which is the only holder of the pointer.
** 5. Scripts never see a pointer. The function that receives the arguments is internal, its variables cannot be
**    inspected without the `debug' library, and bytecode, which could read stale stack slots, is never loaded.
**
** Rust provides the bounds. A reply is never read beyond its length, whatever it contains. The arguments of a script
** carry their own lengths, which `pack' in runtime.rs writes for this file only.
*/

#define LUA_CORE

#include <limits.h>
#include <math.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "sandbox.h"
#include "lauxlib.h"
#include "lgc.h"
#include "lobject.h"
#include "lstate.h"
#include "lstring.h"
#include "ltable.h"
#include "lzio.h"

/* A buffer larger than this many bytes is freed immediately. */
#define KEPT_MAX (1 << 20)
/* The maximum length of a formatted number. */
#define NUMBER_SIZE 32
/* The maximum nesting depth of a reply, which no command reaches. */
#define DEPTH_MAX 100

/* The error codes for command arguments, which `api.rs' decodes. */
enum { FINE, NO_WORDS, NO_TEXT, TOO_LONG };

/* The capacity of the scratch string, in bytes. */
#define SCRATCH_SIZE 512

/* A string that is not interned: it has no hash, and is freed with the userdata that contains it. */
typedef struct Scratch {
  TString head;
  char text[SCRATCH_SIZE];
} Scratch;

/* Returns the scratch string of this state, at index 3 of the table in the first upvalue. */
static Scratch *getscratch (lua_State *L) {
  Scratch *scratch;
  lua_rawgeti(L, lua_upvalueindex(1), 3);
  scratch = lua_touserdata(L, -1);
  lua_pop(L, 1);
  if (scratch == NULL) {
    scratch = lua_newuserdata(L, sizeof(Scratch));
    memset(scratch, 0, sizeof(Scratch));
    scratch->head.tsv.tt = LUA_TSTRING;
    lua_rawseti(L, lua_upvalueindex(1), 3);
  }
  return scratch;
}

/* Returns whether Rust formats a number: it is finite, and not an integer of up to 17 digits. */
static int isdeferred (lua_Number number) {
  return isfinite(number) &&
         (!(number > -1e17 && number < 1e17) || number != (lua_Number)(int64_t)number);
}

/* Formats a number that is not deferred and returns the length. */
static size_t writenumber (char *out, lua_Number number) {
  char digits[NUMBER_SIZE];
  char *at = digits + NUMBER_SIZE;
  uint64_t rest;
  size_t len;
  if (!isfinite(number)) return (size_t)snprintf(out, NUMBER_SIZE, "%g", number);
  rest = (uint64_t)(number < 0 ? -(int64_t)number : (int64_t)number);
  do *--at = (char)('0' + rest % 10); while ((rest /= 10) != 0);
  if (number < 0) *--at = '-';
  len = (size_t)(digits + NUMBER_SIZE - at);
  memcpy(out, at, len);
  return len;
}

/* Pushes the packed arguments of a command, or nil, and returns the error code. */
static int pushwords (lua_State *L) {
  int count = lua_gettop(L), hasdeferred = 0, i;
  size_t head = sizeof(uint32_t) * ((size_t)count + 1), size = head;
  uint32_t number = (uint32_t)count;
  Scratch *scratch = NULL;
  char *start, *at;
  lua_pushnil(L);
  if (count == 0) return NO_WORDS;
  for (i = 1; i <= count; i++) {
    int type = lua_type(L, i);
    if (type == LUA_TSTRING) size += lua_objlen(L, i);
    else if (type == LUA_TNUMBER) size += NUMBER_SIZE;
    else return NO_TEXT;
  }
  if (size > UINT32_MAX) return TOO_LONG;
  if (size <= SCRATCH_SIZE) scratch = getscratch(L);
  start = scratch != NULL ? scratch->text : luaZ_openspace(L, &G(L)->buff, size);
  at = start + head;
  memcpy(start, &number, sizeof(number));
  for (i = 1; i <= count; i++) {
    uint32_t end;
    if (lua_type(L, i) == LUA_TSTRING) {
      size_t len;
      const char *text = lua_tolstring(L, i, &len);
      memcpy(at, text, len);
      at += len;
    }
    else {
      lua_Number value = lua_tonumber(L, i);
      if (isdeferred(value)) {
        memcpy(at, &value, sizeof(value));
        at += sizeof(value);
        hasdeferred = 1;
      }
      else at += writenumber(at, value);
    }
    end = (uint32_t)(at - start);
    memcpy(start + sizeof(end) * (size_t)i, &end, sizeof(end));
  }
  for (i = 1; hasdeferred && i <= count; i++) {
    if (lua_type(L, i) != LUA_TNUMBER || !isdeferred(lua_tonumber(L, i))) continue;
    number = (uint32_t)(i - 1);
    memcpy(at, &number, sizeof(number));
    at += sizeof(number);
  }
  if (scratch != NULL) {
    scratch->head.tsv.len = (size_t)(at - start);
    setsvalue2s(L, L->top - 1, &scratch->head);
    return FINE;
  }
  /* Avoid `lua_pushlstring': it may collect garbage first, and the collector moves the buffer. */
  setsvalue2s(L, L->top - 1, luaS_newlstr(L, start, (size_t)(at - start)));
  if (size > KEPT_MAX) luaZ_freebuffer(L, &G(L)->buff);
  luaC_checkGC(L);
  return FINE;
}

/* The unread part of a reply. */
typedef struct Reply {
  const char *at;
  const char *end;
} Reply;

static int pushvalue (lua_State *L, Reply *reply, int depth);

/* Replaces the top value with a table that has the value as its only field. */
static void wrap (lua_State *L, const char *name) {
  lua_createtable(L, 0, 1);
  lua_insert(L, -2);
  lua_setfield(L, -2, name);
}

/* Parses a line as an integer. Returns 0 if it is invalid. */
static int readinteger (const char *at, const char *stop, long *number) {
  int isnegative = *at == '-';
  unsigned long sum = 0;
  if (isnegative) at++;
  if (at == stop) return 0;
  for (; at < stop; at++) {
    if (*at < '0' || *at > '9') return 0;
    sum = sum * 10 + (unsigned long)(*at - '0');
  }
  *number = (long)(isnegative ? 0 - sum : sum);
  return 1;
}

static int pushbytes (lua_State *L, Reply *reply, long len) {
  if (len < 0 || len > reply->end - reply->at - 2) return 0;
  lua_pushlstring(L, reply->at, (size_t)len);
  reply->at += len + 2;
  return 1;
}

static int pusharray (lua_State *L, Reply *reply, long count, int depth) {
  long i;
  if (count < 0 || count > INT_MAX || count > reply->end - reply->at) return 0;
  lua_createtable(L, (int)count, 0);
  for (i = 1; i <= count; i++) {
    if (!pushvalue(L, reply, depth)) return 0;
    lua_rawseti(L, -2, (int)i);
  }
  return 1;
}

/* Pushes a table of keys with their values, or of members with `true'. */
static int pushkeyed (lua_State *L, Reply *reply, long count, int depth, int isset) {
  /* The table must grow as in Redis, because scripts can observe the order of its fields. */
  lua_newtable(L);
  while (count-- > 0) {
    if (!pushvalue(L, reply, depth)) return 0;
    if (isset) lua_pushboolean(L, 1);
    else if (!pushvalue(L, reply, depth)) return 0;
    if (lua_isnil(L, -2)) lua_pop(L, 2);
    else lua_rawset(L, -3);
  }
  return 1;
}

/* Pushes a reply as a Lua value. Returns 0 if it is malformed, and may then leave values on the stack. */
static int pushvalue (lua_State *L, Reply *reply, int depth) {
  const char *text = reply->at + 1, *stop;
  char kind;
  size_t len;
  long number;
  if (text >= reply->end || ++depth > DEPTH_MAX || !lua_checkstack(L, 8)) return 0;
  kind = *reply->at;
  stop = memchr(text, '\r', (size_t)(reply->end - text));
  if (stop == NULL || reply->end - stop < 2) return 0;
  len = (size_t)(stop - text);
  reply->at = stop + 2;
  switch (kind) {
    case '+': lua_pushlstring(L, text, len); wrap(L, "ok"); return 1;
    case '-': lua_pushlstring(L, text, len); wrap(L, "err"); return 1;
    case '(': lua_pushlstring(L, text, len); wrap(L, "big_number"); return 1;
    case ',':
      if (*text <= ' ') return 0;  /* `strtod' would skip past the end of the line */
      lua_pushnumber(L, strtod(text, NULL));
      wrap(L, "double");
      return 1;
    case '#': lua_pushboolean(L, *text == 't'); return 1;
    case '_': lua_pushnil(L); return 1;
    default: if (!readinteger(text, stop, &number)) return 0;
  }
  switch (kind) {
    case ':': lua_pushnumber(L, (lua_Number)number); return 1;
    case '$': case '*':
      if (number < 0) { lua_pushboolean(L, 0); return 1; }
      return kind == '$' ? pushbytes(L, reply, number) : pusharray(L, reply, number, depth);
    case '>': return pusharray(L, reply, number, depth);
    case '%': if (!pushkeyed(L, reply, number, depth, 0)) return 0; wrap(L, "map"); return 1;
    case '~': if (!pushkeyed(L, reply, number, depth, 1)) return 0; wrap(L, "set"); return 1;
    case '=':
      if (number < 4 || number > reply->end - reply->at - 2) return 0;
      lua_createtable(L, 0, 2);
      lua_pushlstring(L, reply->at, 3);
      lua_setfield(L, -2, "format");
      lua_pushlstring(L, reply->at + 4, (size_t)number - 4);
      lua_setfield(L, -2, "string");
      reply->at += number + 2;
      wrap(L, "verbatim_string");
      return 1;
    case '|':  /* attributes are left out */
      if (!pushkeyed(L, reply, number, depth, 0)) return 0;
      lua_pop(L, 1);
      return pushvalue(L, reply, depth);
    default: return 0;
  }
}

/*
** Packs its arguments as a command and passes them, with the request number, to the function at index 4 of the table
** in the first upvalue. That function returns a reply and its length, or else a value or FAILED followed by nil; see
** `call' in sandbox.c.
*/
int redoubt_command (lua_State *L) {
  int waslimited = G(L)->islimited, iswhole = 1, hasfailed = 0, wrong;
  G(L)->islimited = 0;
  wrong = pushwords(L);
  /* The arguments may have left no stack space for the reply. */
  if (lua_gettop(L) > 1) lua_replace(L, 1);
  lua_settop(L, 1);
  lua_pushinteger(L, wrong + 65536 * lua_tointeger(L, lua_upvalueindex(2)));
  lua_insert(L, -2);
  lua_rawgeti(L, lua_upvalueindex(1), 4);
  lua_insert(L, -3);
  lua_call(L, 2, 2);
  if (lua_type(L, -1) == LUA_TNUMBER) {
    Reply reply;
    reply.at = lua_touserdata(L, -2);
    reply.end = reply.at + (size_t)lua_tonumber(L, -1);
    iswhole = pushvalue(L, &reply, 0);
  }
  else if (lua_touserdata(L, -2) == FAILED) {
    hasfailed = 1;
    lua_rawgeti(L, lua_upvalueindex(1), 2);
  }
  else lua_pushvalue(L, -2);
  redoubt_relimit(L, waslimited);
  if (!iswhole) return luaL_error(L, "the reply of the command cannot be read");
  return hasfailed ? lua_error(L) : 1;
}

/* Stores `count' arguments in the array on top of the stack, and returns the position after them. */
static const char *filllist (lua_State *L, const char *at, size_t count) {
  size_t i, len;
  for (i = 1; i <= count; i++) {
    memcpy(&len, at, sizeof(len));
    at += sizeof(len);
    lua_pushlstring(L, at, len);
    lua_rawseti(L, -2, (int)i);
    at += len;
  }
  return at;
}

/* Returns whether a table has the shape that `lua_createtable' gives it for `count' elements. */
static int isplain (const Table *t, size_t count) {
  return t->sizearray == (int)count && t->lsizenode == 0 && ttisnil(gkey(gnode(t, 0))) &&
         t->metatable == NULL;
}

/*
** Stores arguments in the global array named by argument `name'. The array of the previous script is reused if its
** shape is unchanged. A script cannot retain it, because scripts cannot write to anything that outlives them.
*/
static const char *setlist (lua_State *L, int name, const char *at, size_t count) {
  lua_pushvalue(L, name);
  lua_rawget(L, 2);
  if (lua_istable(L, -1) && isplain((const Table *)lua_topointer(L, -1), count)) {
    at = filllist(L, at, count);
    lua_pop(L, 1);
    return at;
  }
  lua_pop(L, 1);
  lua_pushvalue(L, name);
  lua_createtable(L, (int)count, 0);
  at = filllist(L, at, count);
  lua_rawset(L, 2);
  return at;
}

int redoubt_words (lua_State *L) {
  const char *at = lua_touserdata(L, 1);
  Table *globals = lua_istable(L, 2) ? (Table *)lua_topointer(L, 2) : NULL;
  size_t counts[2];
  if (at == NULL) return 0;
  memcpy(counts, at, sizeof(counts));
  at += sizeof(counts);
  if (globals == NULL) {
    lua_createtable(L, (int)counts[0], 0);
    at = filllist(L, at, counts[0]);
    lua_createtable(L, (int)counts[1], 0);
    filllist(L, at, counts[1]);
    return 2;
  }
  globals->readonly = 0;
  at = setlist(L, 3, at, counts[0]);
  setlist(L, 4, at, counts[1]);
  globals->readonly = 1;
  return 0;
}
