#!lua name=bargee_v2

-- The server side of the Redis cluster store. `mod.rs` describes the layout. A loaded library is
-- never replaced, so a change to this file needs a new version in the line above, in VERSION
-- and in `connection.rs`.
local VERSION = 'bargee_v2_'

-- The number of transactions that the change log keeps.
local LOG_LENGTH = 16384
-- A page of a list ends at either limit, so that other clients get a turn.
local PAGE_KEYS, PAGE_BYTES = 1024, 4 * 1024 * 1024

-- The state of the current call: the names of the cluster's Redis keys, and the time in
-- milliseconds.
local values, index, leases, log, now

-- Sets a key to a value, or deletes it if the value is false. Leases it if `ttl` is positive.
local function set(key, value, ttl)
  if value then
    redis.call('HSET', values, key, value)
    redis.call('ZADD', index, 0, key)
  else
    redis.call('HDEL', values, key)
    redis.call('ZREM', index, key)
  end
  if ttl > 0 then
    redis.call('ZADD', leases, now + ttl, key)
  else
    redis.call('ZREM', leases, key)
  end
end

-- Applies a list of {key, value or false}, and logs it as one transaction.
local function write(entries, ttl)
  local fields = {}
  for _, entry in ipairs(entries) do
    set(entry[1], entry[2], ttl)
    table.insert(fields, 'key')
    table.insert(fields, entry[1])
  end
  if #fields > 0 then redis.call('XADD', log, 'MAXLEN', LOG_LENGTH, '*', unpack(fields)) end
end

-- Deletes the keys whose lease has expired.
local function expire()
  repeat
    local deletions = {}
    for _, key in ipairs(redis.call('ZRANGE', leases, '-inf', now, 'BYSCORE', 'LIMIT', 0, 128)) do
      table.insert(deletions, {key, false})
    end
    write(deletions, 0)
  until #deletions == 0
end

-- Converts the data of version 1, which had separate Redis keys for each node, without its leases.
local function migrate(namespace)
  if redis.call('EXISTS', values .. ':') == 0 then return end
  for _, hash in ipairs(redis.call('KEYS', values .. ':*')) do
    local prefix = string.sub(hash, #values + 2)
    for _, key in ipairs(redis.call('HKEYS', hash)) do
      local is_leased = redis.call('ZSCORE', leases .. ':' .. prefix, key)
      if string.sub(key, 1, #prefix) == prefix and not is_leased then
        set(key, redis.call('HGET', hash, key), 0)
      end
    end
  end
  for _, name in ipairs(redis.call('KEYS', namespace .. ':*:*')) do redis.call('UNLINK', name) end
end

-- Takes a prefix, and the last key of the previous page or ''. Returns the ID of the last
-- transaction in the log or '0-0', a page of {key, value}, and 1 if more pages may follow.
local function list(args)
  local from = args[2] == '' and '[' .. args[1] or '(' .. args[2]
  local keys = redis.call('ZRANGE', index, from, '(' .. args[1] .. '\255', 'BYLEX',
    'LIMIT', 0, PAGE_KEYS)
  local entries, bytes = {}, 0
  for _, key in ipairs(keys) do
    if bytes >= PAGE_BYTES then break end
    local value = redis.call('HGET', values, key)
    table.insert(entries, {key, value})
    bytes = bytes + (value and #value or 0)
  end
  local last = redis.call('XREVRANGE', log, '+', '-', 'COUNT', 1)[1]
  local has_more = #keys == PAGE_KEYS or #entries < #keys
  return {last and last[1] or '0-0', entries, has_more and 1 or 0}
end

-- Takes the ID of a transaction in the log, and a prefix. Returns the ID of the last transaction,
-- the current {key, value or false} of the keys under the prefix that were written in between, and
-- the milliseconds until the next lease expires or false.
local function changes(args)
  local from, prefix = args[1], args[2]
  local records = redis.call('XRANGE', log, from, '+')
  local is_complete = records[1] and records[1][1] == from
  if from == '0-0' then is_complete = #records < LOG_LENGTH end
  if not is_complete then
    error(redis.error_reply('MISSED the change log was trimmed or deleted'))
  end
  local last, entries, seen = from, {}, {}
  for _, record in ipairs(records) do
    last = record[1]
    for position = 2, last == from and 0 or #record[2], 2 do
      local key = record[2][position]
      if not seen[key] and string.sub(key, 1, #prefix) == prefix then
        seen[key] = true
        table.insert(entries, {key, redis.call('HGET', values, key)})
      end
    end
  end
  local deadline = redis.call('ZRANGE', leases, 0, 0, 'WITHSCORES')[2]
  return {last, entries, deadline and tonumber(deadline) - now or false}
end

-- Takes a TTL or 0, the number of conditions, and then the conditions and the writes as pairs of a
-- key and a value. The value is '' for an absent key, and otherwise follows a '='.
local function commit(args)
  local writes = {}
  for position = 3, #args, 2 do
    local key, tagged = args[position], args[position + 1]
    local value = tagged ~= '' and string.sub(tagged, 2)
    if position > 2 + 2 * tonumber(args[2]) then
      table.insert(writes, {key, value})
    elseif redis.call('HGET', values, key) ~= value then
      return 0
    end
  end
  write(writes, tonumber(args[1]))
  return 1
end

-- Renews a lease. Takes a key, the value that its holder wrote, and a TTL. Returns 0 if the lease
-- is lost.
local function keep_alive(args)
  local key = args[1]
  if redis.call('HGET', values, key) ~= args[2] or not redis.call('ZSCORE', leases, key) then
    return 0
  end
  redis.call('ZADD', leases, now + tonumber(args[3]), key)
  return 1
end

local function register(name, flags, run)
  local function callback(_, args)
    local namespace, time = table.remove(args, 1), redis.call('TIME')
    values, index = namespace .. ':values', namespace .. ':index'
    leases, log = namespace .. ':leases', namespace .. ':log'
    now = time[1] * 1000 + math.floor(time[2] / 1000)
    migrate(namespace)
    expire()
    return run(args)
  end
  redis.register_function{function_name = VERSION .. name, flags = flags, callback = callback}
end

-- A full Redis rejects commits, but still serves reads and keep-alives.
register('commit', {}, commit)
register('keep_alive', {'allow-oom'}, keep_alive)
register('get', {'allow-oom'}, function(args) return redis.call('HGET', values, args[1]) end)
register('list', {'allow-oom'}, list)
register('changes', {'allow-oom'}, changes)
