/* Redoubt's additions to Lua. The functions are globals only until the environment is set up. */

#include <stdint.h>
#include <string.h>

#include "sandbox.h"
#include "lauxlib.h"
#include "ldo.h"
#include "lgc.h"
#include "lobject.h"
#include "lstate.h"

int redoubt_lock (lua_State *L) {
  luaL_checktype(L, 1, LUA_TTABLE);
  ((Table *)lua_topointer(L, 1))->readonly = (lu_byte)lua_toboolean(L, 2);
  return 0;
}

void redoubt_relimit (lua_State *L, int waslimited) {
  global_State *g = G(L);
  int isover = waslimited && g->totalbytes > g->granted && !redoubt_grant(L, 0);
  if (isover) luaC_fullgc(L);
  g->islimited = (lu_byte)waslimited;
  if (isover && g->totalbytes > g->granted) luaD_throw(L, LUA_ERRMEM);
}

int redoubt_grant (lua_State *L, size_t more) {
  global_State *g = G(L);
  lu_mem grown = g->totalbytes > g->base ? g->totalbytes - g->base : 0;
  if (g->totalbytes + more > g->limit) return 0;
  more += grown / 8 + UNASKED_BYTES;
  if (g->reserve != NULL && !g->reserve(grown, more)) return 0;
  g->granted = g->totalbytes + more < g->limit ? g->totalbytes + more : g->limit;
  return 1;
}

/*
** Calls the first upvalue with the number of arguments, followed by the arguments. If the upvalue is a table, calls
** its first element, and the number also encodes the request in the second upvalue. Errors raised by Rust would be
** userdata, and errors raised by a Lua function would report the wrong line. So the callee returns FAILED and the
** error: a text, to which the source location is added; a text and the index of the invalid argument; or any value and
** `false'. The error of a request is at index 2 of the table.
*/
int redoubt_call (lua_State *L) {
  int isrequest = lua_istable(L, lua_upvalueindex(1));
  int waslimited = G(L)->islimited;
  G(L)->islimited = 0;
  lua_pushinteger(L, lua_gettop(L) + 65536 * lua_tointeger(L, lua_upvalueindex(2)));
  lua_insert(L, 1);
  if (isrequest) lua_rawgeti(L, lua_upvalueindex(1), 1);
  else lua_pushvalue(L, lua_upvalueindex(1));
  lua_insert(L, 1);
  lua_call(L, lua_gettop(L) - 1, LUA_MULTRET);
  redoubt_relimit(L, waslimited);
  if (lua_touserdata(L, 1) != FAILED) {
    if (isrequest) lua_settop(L, 1);
    return lua_gettop(L);
  }
  if (isrequest) {
    lua_rawgeti(L, lua_upvalueindex(1), 2);
    return lua_error(L);
  }
  if (lua_isnumber(L, 3)) return luaL_argerror(L, (int)lua_tointeger(L, 3), lua_tostring(L, 2));
  if (lua_isnone(L, 3)) {
    luaL_where(L, 1);
    lua_insert(L, 2);
    lua_concat(L, 2);
  }
  lua_settop(L, 2);
  return lua_error(L);
}

int redoubt_native (lua_State *L) {
  lua_settop(L, 2);
  lua_pushcclosure(L, redoubt_call, 2);
  return 1;
}

int redoubt_limited (lua_State *L) {
  int status;
  G(L)->limit = G(L)->granted = (lu_mem)lua_tonumber(L, 1);
  lua_remove(L, 1);
  G(L)->islimited = 1;
  status = lua_pcall(L, lua_gettop(L) - 2, 1, 1);
  G(L)->islimited = 0;
  if (status != 0 && lua_type(L, -1) == LUA_TUSERDATA) return lua_error(L);
  lua_pushboolean(L, status == 0);
  lua_insert(L, -2);
  return 2;
}

/* Hashes 8 bytes at a time; the last bytes may be hashed twice. */
unsigned int redoubt_hash (const char *text, size_t len) {
  uint64_t hash = len, word;
  const char *last = text + len - sizeof(word);
  for (;; text += sizeof(word)) {
    unsigned __int128 product;
    memcpy(&word, text < last ? text : last, sizeof(word));
    product = (unsigned __int128)(hash ^ word ^ 0x9e3779b97f4a7c15u) * 0xd6e8feb86659fd93u;
    hash = (uint64_t)product ^ (uint64_t)(product >> 64);
    if (text >= last) return (unsigned int)(hash ^ hash >> 32);
  }
}

void redoubt_askhook (lua_State *L) {
  luaD_callhook(L, LUA_HOOKCOUNT, -1);
}
