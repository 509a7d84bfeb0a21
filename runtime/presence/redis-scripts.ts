import type { Redis } from 'ioredis';

/**
 * The Lua scripts of presence, the expiry timers for leases that coordinators share in Redis. Each runs atomically.
 *
 *   {corpgrid:presence}:grid      the marker, a random value that disappears if Redis loses its data
 *   {corpgrid:presence}:due       sorted set, id → the server's time in ms at which the entry is due
 *   {corpgrid:presence}:claimed   sorted set, id → until when the coordinator that took the entry has it exclusively
 *   {corpgrid:presence}:token     hash, id → the latest token
 *   {corpgrid:presence}:owner     hash, id → the coordinator that set the entry
 *
 * Times are the server's, so the coordinators' clocks do not matter. The braces keep all keys on one node of a Redis cluster. Each script
 * receives the expected marker, and fails if the stored one differs.
 */

const KEYS = ['grid', 'due', 'claimed', 'token', 'owner'].map((name) => `{corpgrid:presence}:${name}`);

/** The error for a marker that differs from the caller's: Redis lost its data, or now serves another grid. */
export const FORGOTTEN = 'FORGOTTEN presence was lost';

/** The server's clock in milliseconds. */
export const SERVER_TIME = "(function() local t = redis.call('TIME') return t[1] * 1000 + math.floor(t[2] / 1000) end)()";

const prelude = (time: string): string => `
local grid, due, claimed, tokens, owners = KEYS[1], KEYS[2], KEYS[3], KEYS[4], KEYS[5]
if redis.call('GET', grid) ~= ARGV[1] then return redis.error_reply('${FORGOTTEN}') end
local me, now = ARGV[2], ${time}
local function put(id, token, at)
  redis.call('ZADD', due, at, id)
  redis.call('ZREM', claimed, id)
  redis.call('HSET', tokens, id, token)
  redis.call('HSET', owners, id, me)
end
local function forget(id)
  redis.call('ZREM', due, id)
  redis.call('ZREM', claimed, id)
  redis.call('HDEL', tokens, id)
  redis.call('HDEL', owners, id)
end
local function waits(id, token)
  return redis.call('HGET', tokens, id) == token and redis.call('ZSCORE', due, id)
end
`;

/** ARGV from the third on: id, token, ttl. */
const SET = `
put(ARGV[3], ARGV[4], now + ARGV[5])
return 1
`;

const REMOVE = `
if not waits(ARGV[3], ARGV[4]) then return 0 end
forget(ARGV[3])
return 1
`;

/**
 * Restores entries (id, token, ttl) after data loss, a disconnect or a stall. It never overwrites a newer token or shortens a deadline.
 * Without an owner (the coordinator is ''), it adds only missing entries. Returns 1 or 0 for each.
 */
const RESTORE = `
local out = {}
for i = 3, #ARGV, 3 do
  local id, token, at = ARGV[i], ARGV[i + 1], now + ARGV[i + 2]
  local known = redis.call('HGET', tokens, id)
  if known and (known ~= token or me == '') then
    out[#out + 1] = 0
  else
    local score = redis.call('ZSCORE', due, id)
    if score and tonumber(score) > at then at = score end
    put(id, token, at)
    out[#out + 1] = 1
  end
end
return out
`;

/**
 * Takes the due entries: the coordinator's own, other coordinators' overdue ones, and those whose taker never confirmed them. ARGV from the
 * third on: the limit, the delay for other coordinators' entries, and the time to confirm.
 */
const TAKE = `
local limit, patience, hold = tonumber(ARGV[3]), tonumber(ARGV[4]), tonumber(ARGV[5])
local out = {}
local function take(id)
  redis.call('ZREM', due, id)
  redis.call('ZADD', claimed, now + hold, id)
  out[#out + 1] = id
  out[#out + 1] = redis.call('HGET', tokens, id) or ''
end
for _, id in ipairs(redis.call('ZRANGEBYSCORE', claimed, '-inf', now, 'LIMIT', 0, limit)) do take(id) end
for _, id in ipairs(redis.call('ZRANGEBYSCORE', due, '-inf', now - patience, 'LIMIT', 0, limit)) do take(id) end
for _, id in ipairs(redis.call('ZRANGEBYSCORE', due, '-inf', now, 'LIMIT', 0, limit)) do
  if redis.call('HGET', owners, id) == me then take(id) end
end
return out
`;

/** Confirms delivered entries. ARGV from the third on: id and token of each. */
const DONE = `
for i = 3, #ARGV, 2 do
  if redis.call('HGET', tokens, ARGV[i]) == ARGV[i + 1] and redis.call('ZSCORE', claimed, ARGV[i]) then forget(ARGV[i]) end
end
return 1
`;

/** Returns the marker, and sets ours if there is none. It is the only script that does not check the marker. */
const ADOPT = `
if redis.call('SET', KEYS[1], ARGV[1], 'NX') then
  redis.call('DEL', KEYS[2], KEYS[3], KEYS[4], KEYS[5])
  return ARGV[1]
end
return redis.call('GET', KEYS[1])
`;

type Command = (...args: (string | number)[]) => Promise<unknown>;

export type PresenceScripts = Readonly<Record<'set' | 'remove' | 'restore' | 'take' | 'done' | 'adopt', Command>>;

/**
 * Defines the scripts as commands of this client, with the keys filled in. Their arguments are the marker, the coordinator, and then those
 * described above.
 * @param time the Lua expression for the server's time in ms
 */
export function presenceScripts(client: Redis, time: string): PresenceScripts {
  const bodies = { set: SET, remove: REMOVE, restore: RESTORE, take: TAKE, done: DONE };
  const commands = { ...Object.fromEntries(Object.entries(bodies).map(([name, lua]) => [name, prelude(time) + lua])), adopt: ADOPT };
  const defined: Record<string, Command> = {};
  for (const [name, lua] of Object.entries(commands)) {
    const command = `presence_${name}`;
    client.defineCommand(command, { numberOfKeys: KEYS.length, lua });
    // `defineCommand` adds a method that the client's type does not know.
    const methods = client as unknown as Record<string, Command>;
    defined[name] = (...args) => (methods[command] as Command).call(client, ...KEYS, ...args);
  }
  // The loop above defined exactly these names.
  return defined as unknown as PresenceScripts;
}
