//! Redoubt's patches to Lua 5.1.5: read-only tables, uncatchable errors, memory and time limits, and fixes for known
//! bugs. Lua 5.1 has had no release since 2012.

/// A patch that replaces every occurrence of a text in one file.
pub struct Change {
    /// The name of the source file.
    pub file: &'static str,
    /// The text to replace.
    pub old: &'static str,
    /// The replacement.
    pub new: &'static str,
}

const fn change(file: &'static str, old: &'static str, new: &'static str) -> Change {
    Change { file, old, new }
}

/// All patches, in the order in which they are applied.
pub const CHANGES: &[Change] = &[
    // Read-only tables: a flag that is checked by everything that writes to a table or sets its metatable. The value 2
    // marks a table that a library has created as it was loaded. A write to it is allowed, and recorded.
    change(
        "lobject.h",
        "  lu_byte lsizenode;",
        "  lu_byte readonly;  /* writing to it is an error */\n  lu_byte lsizenode;",
    ),
    change(
        "ltable.c",
        "  t->metatable = NULL;\n",
        "  t->metatable = NULL;\n  t->readonly = G(L)->isloading ? 2 : 0;\n",
    ),
    change(
        "ldebug.h",
        "LUAI_FUNC void luaG_errormsg (lua_State *L);",
        "LUAI_FUNC void luaG_errormsg (lua_State *L);\n\
         #define checkwritable(L,t) \\\n  \
           if ((t)->readonly == 1) luaG_runerror(L, \"Attempt to modify a readonly table\"); \\\n  \
           else if ((t)->readonly) G(L)->haschangedlibrary = 1",
    ),
    change(
        "lvm.c",
        "      TValue *oldval = luaH_set(L, h, key);",
        "      TValue *oldval;\n      checkwritable(L, h);\n      oldval = luaH_set(L, h, key);",
    ),
    change(
        "lapi.c",
        "  setobj2t(L, luaH_set(L, hvalue(t), L->top-2), L->top-1);",
        "  checkwritable(L, hvalue(t));\n  setobj2t(L, luaH_set(L, hvalue(t), L->top-2), L->top-1);",
    ),
    change(
        "lapi.c",
        "  setobj2t(L, luaH_setnum(L, hvalue(o), n), L->top-1);",
        "  checkwritable(L, hvalue(o));\n  setobj2t(L, luaH_setnum(L, hvalue(o), n), L->top-1);",
    ),
    change(
        "lapi.c",
        "      hvalue(obj)->metatable = mt;",
        "      checkwritable(L, hvalue(obj));\n      hvalue(obj)->metatable = mt;",
    ),
    // The memory limit applies while a script runs, but not while Rust code runs, because a Lua error must not unwind
    // through Rust frames.
    change(
        "lstate.h",
        "  lu_mem totalbytes;",
        "  lu_mem limit;  /* of `totalbytes\', for programs */\n  \
           lu_mem base, granted;  /* `totalbytes\' at the start, and how far it may grow without asking */\n  \
           _Bool (*reserve) (size_t grown, size_t more);\n  \
           lu_byte islimited;  /* whether it holds now */\n  lu_mem totalbytes;",
    ),
    change(
        "lstate.c",
        "  g->totalbytes = sizeof(LG);",
        "  g->totalbytes = sizeof(LG);\n  g->limit = 0;\n  g->reserve = NULL;\n  g->islimited = 0;",
    ),
    change(
        "lmem.c",
        "  block = (*g->frealloc)(g->ud, block, osize, nsize);",
        "  if (g->islimited && nsize > osize && g->totalbytes + (nsize - osize) > g->granted &&\n      \
             !redoubt_grant(L, nsize - osize))\n    \
             luaD_throw(L, LUA_ERRMEM);\n  \
           block = (*g->frealloc)(g->ud, block, osize, nsize);",
    ),
    change(
        "ldo.c",
        "    (*hook)(L, &ar);",
        "    G(L)->islimited = 0;\n    (*hook)(L, &ar);\n    G(L)->islimited = 1;",
    ),
    // Call the hook only while a script runs, which is when the limit applies.
    change(
        "ldo.c",
        "  if (hook && L->allowhook) {",
        "  if (hook && L->allowhook && G(L)->islimited) {",
    ),
    // Catching an error restores the previous state of the limit, because the error may have been raised while it was
    // off.
    change(
        "ldo.c",
        "  lu_byte old_allowhooks = L->allowhook;\n",
        "  lu_byte old_allowhooks = L->allowhook;\n  lu_byte old_islimited = G(L)->islimited;\n",
    ),
    change(
        "ldo.c",
        "    L->allowhook = old_allowhooks;\n",
        "    L->allowhook = old_allowhooks;\n    G(L)->islimited = old_islimited;\n",
    ),
    change(
        "ldo.c",
        "LUA_API int lua_resume (lua_State *L, int nargs) {\n",
        "LUA_API int lua_resume (lua_State *L, int nargs) {\n  lu_byte islimited = G(L)->islimited;\n",
    ),
    change(
        "ldo.c",
        "    L->status = cast_byte(status);  /* mark thread as `dead' */\n",
        "    L->status = cast_byte(status);  /* mark thread as `dead' */\n    \
             G(L)->islimited = islimited;\n",
    ),
    // A large allocation counts as many instructions, so that the hook is called in time.
    change(
        "lmem.c",
        "  lua_assert((osize == 0) == (block == NULL));",
        "  if (nsize > osize) {\n    \
             size_t instructions = (nsize - osize) / 256;\n    \
             L->hookcount = (instructions < (size_t)L->hookcount) ? L->hookcount - (int)instructions : 1;\n  \
           }",
    ),
    // Likewise, record an assignment to a local variable of a library.
    change(
        "lstate.h",
        "  lu_mem totalbytes;",
        "  lu_byte isloading;  /* whether the code of a library runs */\n  \
           lu_byte haschangedlibrary;\n  lu_mem totalbytes;",
    ),
    change("lstate.c", "  g->limit = 0;", "  g->limit = 0;\n  g->isloading = 0;"),
    change(
        "lobject.h",
        "  TValue *v;  /* points to stack or to its own value */",
        "  lu_byte isoflibrary;\n  TValue *v;  /* points to stack or to its own value */",
    ),
    change(
        "lfunc.c",
        "uv = luaM_new(L, UpVal);",
        "uv = luaM_new(L, UpVal);\n  uv->isoflibrary = G(L)->isloading;",
    ),
    change(
        "lvm.c",
        "        setobj(L, uv->v, ra);\n",
        "        G(L)->haschangedlibrary |= uv->isoflibrary;\n        setobj(L, uv->v, ra);\n",
    ),
    // The collector does not run while Rust holds pointers to objects (`src/heap.rs`).
    change("lstate.h", "  lu_mem totalbytes;", "  unsigned int pins;\n  lu_mem totalbytes;"),
    change("lstate.c", "  g->limit = 0;", "  g->limit = 0;\n  g->pins = 0;"),
    change(
        "lgc.c",
        "void luaC_step (lua_State *L) {",
        "void luaC_step (lua_State *L) {\n  if (G(L)->pins) return;",
    ),
    change(
        "lgc.c",
        "void luaC_fullgc (lua_State *L) {",
        "void luaC_fullgc (lua_State *L) {\n  if (G(L)->pins) return;",
    ),
    // Reuse small blocks (`pool.h`).
    change(
        "lstate.h",
        "  lu_mem totalbytes;",
        "  void *pool[POOL_CLASSES];\n  size_t poolbytes;\n  lu_mem totalbytes;",
    ),
    change(
        "lstate.c",
        "  g->limit = 0;",
        "  g->limit = 0;\n  memset(g->pool, 0, sizeof(g->pool));\n  g->poolbytes = 0;",
    ),
    change("lstate.c", "  freestack(L, L);\n", "  freestack(L, L);\n  redoubt_drainpool(L);\n"),
    change(
        "lmem.c",
        "#include \"lstate.h\"\n",
        "#include \"lstate.h\"\n#include \"pool.h\"\n\nint redoubt_grant (lua_State *L, size_t more);\n",
    ),
    change("lmem.c", "(*g->frealloc)(g->ud, block,", "resizeblock(g, block,"),
    change(
        "lmem.c",
        "void *luaM_realloc_ (",
        "inline __attribute__((always_inline)) void *luaM_realloc_ (",
    ),
    // Do not shrink the string table to a size that the garbage of the next cycle outgrows.
    change("lgc.c", "g->strt.size > MINSTRTABSIZE*2", "g->strt.size > 32768"),
    // Keys often have equal lengths, so compare the hashes of strings before their bytes.
    change("lstring.c", "if (ts->tsv.len == l &&", "if (ts->tsv.hash == h && ts->tsv.len == l &&"),
    // Read existing fields and elements without leaving the interpreter loop.
    change(
        "lvm.c",
        "        sethvalue(L, &g, cl->env);\n        lua_assert(ttisstring(rb));\n",
        "        const TValue *found = luaH_getstr(cl->env, rawtsvalue(rb));\n        \
                 if (!ttisnil(found)) { setobj2s(L, ra, found); continue; }\n        \
                 sethvalue(L, &g, cl->env);\n",
    ),
    change(
        "lvm.c",
        "        Protect(luaV_gettable(L, RB(i), RKC(i), ra));\n",
        "        TValue *rb = RB(i), *rc = RKC(i);\n        \
                 if (ttistable(rb)) {\n          \
                   Table *h = hvalue(rb);\n          \
                   const TValue *found = ttisstring(rc) ? luaH_getstr(h, rawtsvalue(rc)) : luaH_get(h, rc);\n          \
                   if (!ttisnil(found) || h->metatable == NULL) { setobj2s(L, ra, found); continue; }\n        \
                 }\n        \
                 Protect(luaV_gettable(L, rb, rc, ra));\n",
    ),
    // Convert short digit strings, such as limits and counters, without `strtod`.
    change(
        "lobject.c",
        "  char *endptr;\n  *result = lua_str2number(s, &endptr);\n",
        "  char *endptr;\n  \
           const char *at = s;\n  \
           long digits = 0;\n  \
           while (*at >= '0' && *at <= '9' && at - s < 15) digits = digits * 10 + (*at++ - '0');\n  \
           if (*at == '\\0' && at != s) {\n    \
             *result = cast_num(digits);\n    \
             return 1;\n  \
           }\n  \
           *result = lua_str2number(s, &endptr);\n",
    ),
    // Format positive integers, such as the IDs and timestamps in key names, without `sprintf`.
    change(
        "lvm.c",
        "    lua_number2str(s, n);\n",
        "    if (n >= 1 && n < 1e14 && n == cast_num((long long)n)) {\n      \
               char *end = s + sizeof(s), *at = end;\n      \
               long long rest = (long long)n;\n      \
               do *--at = (char)('0' + rest % 10); while ((rest /= 10) != 0);\n      \
               setsvalue2s(L, obj, luaS_newlstr(L, at, (size_t)(end - at)));\n      \
               return 1;\n    \
             }\n    \
             lua_number2str(s, n);\n",
    ),
    // Collect garbage before it fills the remaining memory, but not for less than 1 MB: a small state consists mostly
    // of the globals, which every cycle traverses.
    change(
        "lgc.c",
        "#define setthreshold(g)  (g->GCthreshold = (g->estimate/100) * g->gcpause)",
        "#define setthreshold(g) { \\\n  \
           lu_mem halfway = (g->estimate + g->limit) / 2; \\\n  \
           g->GCthreshold = (g->estimate/100) * g->gcpause; \\\n  \
           if (g->GCthreshold < g->estimate + (1 << 20)) g->GCthreshold = g->estimate + (1 << 20); \\\n  \
           if (g->limit != 0 && g->GCthreshold > halfway) g->GCthreshold = halfway; }",
    ),
    // Host errors (a kill, no memory for a reply) are userdata, which scripts cannot create. They bypass every error
    // handler and protected call.
    change(
        "ldebug.c",
        "  if (L->errfunc != 0) {",
        "  if (L->errfunc != 0 && !ttisuserdata(L->top - 1)) {",
    ),
    change(
        "lbaselib.c",
        "#include \"lualib.h\"\n",
        "#include \"lualib.h\"\n#include \"sandbox.h\"\n\
         #define passon(L) if (lua_type(L, -1) == LUA_TUSERDATA) lua_error(L)\n",
    ),
    // As in Redis, `pcall` returns the text of an error table.
    change(
        "lbaselib.c",
        "  status = lua_pcall(L, lua_gettop(L) - 1, LUA_MULTRET, 0);\n",
        "  status = lua_pcall(L, lua_gettop(L) - 1, LUA_MULTRET, 0);\n  \
           if (status != 0) {\n    \
             passon(L);\n    \
             if (lua_istable(L, -1)) {\n      \
               lua_getfield(L, -1, \"err\");\n      \
               if (lua_isstring(L, -1)) lua_replace(L, -2);\n    \
             }\n  \
           }\n",
    ),
    change(
        "lbaselib.c",
        "  status = lua_pcall(L, 0, LUA_MULTRET, 1);\n",
        "  status = lua_pcall(L, 0, LUA_MULTRET, 1);\n  if (status != 0) passon(L);\n",
    ),
    change(
        "lbaselib.c",
        "    lua_xmove(co, L, 1);  /* move error message */\n",
        "    lua_xmove(co, L, 1);  /* move error message */\n    passon(L);\n",
    ),
    change(
        "lbaselib.c",
        "  {\"xpcall\", luaB_xpcall},\n",
        "  {\"xpcall\", luaB_xpcall},\n  \
           {\"lock\", redoubt_lock},\n  \
           {\"native\", redoubt_native},\n  \
           {\"limited\", redoubt_limited},\n  \
           {\"follow\", redoubt_follow},\n  \
           {\"locals\", redoubt_locals},\n",
    ),
    // A script must not change the garbage collector's settings for later scripts.
    change(
        "lbaselib.c",
        "  int res = lua_gc(L, optsnum[o], ex);\n",
        "  int res = 0;\n  \
           if (optsnum[o] != LUA_GCSTOP && optsnum[o] != LUA_GCRESTART &&\n      \
               optsnum[o] != LUA_GCSETPAUSE && optsnum[o] != LUA_GCSETSTEPMUL)\n    \
             res = lua_gc(L, optsnum[o], ex);\n",
    ),
    // Compute the range of `unpack` without overflow.
    change(
        "lbaselib.c",
        "  n = e - i + 1;  /* number of elements */\n  if (n <= 0 || !lua_checkstack(L, n))",
        "  if ((unsigned int)e - (unsigned int)i >= LUAI_MAXCSTACK ||\n      \
               !lua_checkstack(L, (n = e - i + 1)))",
    ),
    // Never load bytecode: it is not verified and can escape the sandbox.
    change("ldo.c", "(c == LUA_SIGNATURE[0]) ? luaU_undump : luaY_parser", "(void)c, luaY_parser"),
    // Keep the name of a chunk on the stack during parsing, so that it is not collected.
    change(
        "lparser.c",
        "  luaX_setinput(L, &lexstate, z, luaS_new(L, name));\n",
        "  TString *chunkname = luaS_new(L, name);\n  \
           setsvalue2s(L, L->top, chunkname);\n  \
           incr_top(L);\n  \
           luaX_setinput(L, &lexstate, z, chunkname);\n",
    ),
    change(
        "lparser.c",
        "  lua_assert(lexstate.fs == NULL);\n  return funcstate.f;",
        "  lua_assert(lexstate.fs == NULL);\n  L->top--;\n  return funcstate.f;",
    ),
    // Hash every byte of a string to prevent hash flooding; Lua's hash skips bytes of long strings. Short strings keep
    // Lua's hash, because scripts can observe the order of a table's fields.
    change("lstring.c", "  size_t step = (l>>5)+1;", "  size_t step = 1;"),
    change(
        "lstring.c",
        "#include \"lstring.h\"\n",
        "#include \"lstring.h\"\n#include \"sandbox.h\"\n",
    ),
    change(
        "lstring.c",
        "  for (l1=l; l1>=step; l1-=step)  /* compute hash */\n",
        "  if (l >= 32) h = redoubt_hash(str, l);\n  \
           else for (l1=l; l1>=step; l1-=step)  /* compute hash */\n",
    ),
    // `[[` inside a long string or comment is ordinary text, as in Redis and in Lua 5.2.
    change("luaconf.h", "#define LUA_COMPAT_LSTR\t\t1\n", ""),
    // Use smaller buffers, so that 200 nested calls with one buffer each fit on a thread's stack.
    change("luaconf.h", "#define LUAL_BUFFERSIZE\t\tBUFSIZ", "#define LUAL_BUFFERSIZE\t\t1024"),
    // Patterns: limit the recursion depth, and call the hook during a long match.
    change(
        "lstrlib.c",
        "  int level;  /* total number of captures (finished or unfinished) */\n",
        "  int level;  /* total number of captures (finished or unfinished) */\n  \
           int depth;  /* calls of `match' under way */\n  \
           size_t steps;  /* since the hook was asked */\n",
    ),
    change(
        "lstrlib.c",
        "#include \"lualib.h\"\n",
        "#include \"lualib.h\"\n#include \"sandbox.h\"\n\
         #define MAXMATCHDEPTH\t1000\n\
         #define MAXMATCHSTEPS\t1000000\n\
         #define countsteps(ms,n) \\\n  \
           if (((ms)->steps += (n)) > MAXMATCHSTEPS) { (ms)->steps = 0; redoubt_askhook((ms)->L); }\n",
    ),
    change(
        "lstrlib.c",
        "static const char *match (MatchState *ms, const char *s, const char *p) {\n",
        "static const char *matchhere (MatchState *ms, const char *s, const char *p);\n\n\
         static const char *match (MatchState *ms, const char *s, const char *p) {\n  \
           const char *e;\n  \
           if (ms->depth >= MAXMATCHDEPTH) luaL_error(ms->L, \"pattern too complex\");\n  \
           countsteps(ms, 1);\n  \
           ms->depth++;\n  \
           e = matchhere(ms, s, p);\n  \
           ms->depth--;\n  \
           return e;\n\
         }\n\n\
         static const char *matchhere (MatchState *ms, const char *s, const char *p) {\n",
    ),
    change(
        "lstrlib.c",
        "  /* keeps trying to match with the maximum repetitions */\n",
        "  countsteps(ms, (size_t)i);\n  /* keeps trying to match with the maximum repetitions */\n",
    ),
    change("lstrlib.c", "ms.L = L;", "ms.L = L; ms.depth = 0; ms.steps = 0;"),
    // Search for substrings in linear time for any input.
    change(
        "lstrlib.c",
        "static void push_onecapture (",
        "#define lmemfind(s1,l1,s2,l2) ((const char *)memmem(s1, l1, s2, l2))\n\n\
         static void push_onecapture (",
    ),
    // Repeating an empty string takes constant time.
    change("lstrlib.c", "  while (n-- > 0)\n", "  while (l > 0 && n-- > 0)\n"),
];
