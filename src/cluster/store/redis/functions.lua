#!lua name=bargee_v1

-- The server side of the Redis cluster store. `mod.rs` describes the layout. A loaded library is
-- never replaced, so a change to this file needs a new version in the line above, in VERSION
-- and in `connection.rs`.
local VERSION = 'bargee_v1_'

-- The number of transactions that the main change log and a node's change log keep.
local MAIN_LOG_LENGTH, NODE_LOG_LENGTH = 4096, 128
-- A node's reports are deleted if they exceed either limit, so that no node can slow readers down.
local MAX_REPORTS, MAX_REPORTS_BYTES = 32768, 16 * 1024 * 1024
-- The longest remaining TTL that is returned. A node can store any deadline, even an infinite one.
local MAX_TTL_MS = 60000

-- The state of the current call: the cluster's namespace, the time in milliseconds, and the
-- partitions that `open` has checked.
local namespace, now, opened

local function starts_with(text, prefix)
  return string.sub(text, 1, #prefix) == prefix
end

local function partition_of(key)
  return string.match(key, '^assign/[^/]+/') or string.match(key, '^report/[^/]+/') or ''
end

local function is_report(key)
  return starts_with(partition_of(key), 'report/')
end

local function values(partition) return namespace .. ':values:' .. partition end
local function leases(partition) return namespace .. ':leases:' .. partition end
local function log(partition) return namespace .. ':log:' .. partition end

local function log_length(partition)
  return partition == '' and MAIN_LOG_LENGTH or NODE_LOG_LENGTH
end

-- Fails before anything is written, because Redis does not roll a failed function back.
local function require_permission(key, ...)
  if not redis.acl_check_cmd(...) then
    error(redis.error_reply("NOPERM no permission for '" .. key .. "'"))
  end
end

-- Returns the partition of a key or prefix that the caller is about to read, after checking that
-- the caller may read it.
local function open(key)
  local partition = partition_of(key)
  if not opened[partition] then
    opened[partition] = true
    local hash = values(partition)
    require_permission(key, 'HKEYS', hash)
    if is_report(partition) and (redis.call('HLEN', hash) > MAX_REPORTS
        or (redis.call('MEMORY', 'USAGE', hash, 'SAMPLES', 0) or 0) > MAX_REPORTS_BYTES) then
      redis.call('UNLINK', hash)
      redis.call('UNLINK', leases(partition))
    end
  end
  return partition
end

local function append(partition, keys)
  local fields = {}
  for _, key in ipairs(keys) do
    table.insert(fields, 'key')
    table.insert(fields, key)
  end
  redis.call('XADD', log(partition), 'MAXLEN', log_length(partition), '*', unpack(fields))
end

-- Applies a list of {key, value or false}, with a lease if `ttl` is positive.
local function write(entries, ttl)
  local keys, assigned, has_only_reports = {}, {}, true
  for _, entry in ipairs(entries) do
    local key, value = entry[1], entry[2]
    local partition = partition_of(key)
    if value then
      redis.call('HSET', values(partition), key, value)
    else
      redis.call('HDEL', values(partition), key)
    end
    if starts_with(partition, 'assign/') then
      assigned[partition] = assigned[partition] or {}
      table.insert(assigned[partition], key)
    elseif ttl > 0 then
      redis.call('ZADD', leases(partition), now + ttl, key)
    else
      redis.call('ZREM', leases(partition), key)
    end
    table.insert(keys, key)
    has_only_reports = has_only_reports and is_report(key)
  end
  if not has_only_reports then append('', keys) end
  for partition, its_keys in pairs(assigned) do append(partition, its_keys) end
end

-- Returns the remaining TTL of a key, or false if it has no lease. Deletes it if it has expired.
local function expire(key)
  local partition = open(key)
  if starts_with(partition, 'assign/') then return false end
  local deadline = redis.call('ZSCORE', leases(partition), key)
  if not deadline then return false end
  local ttl = tonumber(deadline) - now
  if ttl > 0 then return math.min(ttl, MAX_TTL_MS) end
  write({{key, false}}, 0)
  return false
end

-- Returns {key, value or false, remaining TTL or false}.
local function read(key)
  local ttl = expire(key)
  return {key, redis.call('HGET', values(partition_of(key)), key), ttl}
end

-- Returns {prefix, entries} for a prefix within one partition.
local function list(prefix)
  local entries = {}
  -- The comparison also drops the keys of others that a node has put into its own hash.
  for _, key in ipairs(redis.call('HKEYS', values(open(prefix)))) do
    local entry = starts_with(key, prefix) and read(key)
    if entry and entry[2] then table.insert(entries, entry) end
  end
  return {prefix, entries}
end

local function map(items, convert)
  local converted = {}
  for index, item in ipairs(items) do converted[index] = convert(item) end
  return converted
end

-- Returns the ID of the last transaction in a partition's log, or '0-0' if there is none.
local function cursor(partition)
  local last = redis.call('XREVRANGE', log(open(partition)), '+', '-', 'COUNT', 1)[1]
  return last and last[1] or '0-0'
end

-- Reads the changes for a watch. Takes a partition, a cursor in its change log, and the names of
-- report partitions. Returns the new cursor, the current entries of the keys that were written
-- since the old one, and the contents of the report partitions, including those that the log names.
local function changes(args)
  local partition, from = args[1], args[2]
  local records = redis.call('XRANGE', log(partition), from, '+')
  local is_complete = records[1] and records[1][1] == from
  if from == '0-0' then is_complete = #records < log_length(partition) end
  if not is_complete then
    error(redis.error_reply('MISSED the change log was trimmed or deleted'))
  end
  local entries, reports, seen = {}, {}, {}
  local function add(key)
    if is_report(key) then key = partition_of(key) end
    if seen[key] then return end
    seen[key] = true
    if is_report(key) then
      table.insert(reports, list(key))
    else
      table.insert(entries, read(key))
    end
  end
  local last = from
  for _, record in ipairs(records) do
    last = record[1]
    if last ~= from then
      for index = 2, #record[2], 2 do add(record[2][index]) end
    end
  end
  for index = 3, #args do add(args[index]) end
  return {last, entries, reports}
end

-- Takes a TTL or 0, the number of conditions, and then the conditions and the writes as pairs of a
-- key and a value. The value is '' for an absent key, and otherwise follows a '='.
local function commit(args)
  local expected, writes = {}, {}
  for index = 3, #args, 2 do
    local key, tagged = args[index], args[index + 1]
    local entry = {key, tagged ~= '' and string.sub(tagged, 2)}
    if #expected < tonumber(args[2]) then
      open(key)
      table.insert(expected, entry)
    else
      require_permission(key, 'HDEL', values(partition_of(key)), key)
      table.insert(writes, entry)
    end
  end
  for _, entry in ipairs(expected) do
    if read(entry[1])[2] ~= entry[2] then return 0 end
  end
  write(writes, tonumber(args[1]))
  return 1
end

-- Renews a lease. Takes a key, the value that its holder wrote, and a TTL. Returns 0 if the lease
-- is lost.
local function keep_alive(args)
  local key = args[1]
  local entry = read(key)
  if entry[2] ~= args[2] or not entry[3] then return 0 end
  redis.call('ZADD', leases(partition_of(key)), now + tonumber(args[3]), key)
  return 1
end

local function register(name, flags, run)
  local function callback(_, args)
    local time = redis.call('TIME')
    namespace, now, opened = table.remove(args, 1), time[1] * 1000 + math.floor(time[2] / 1000), {}
    return run(args)
  end
  redis.register_function{function_name = VERSION .. name, flags = flags, callback = callback}
end

-- A full Redis rejects commits, but still serves reads and keep-alives.
register('commit', {}, commit)
register('keep_alive', {'allow-oom'}, keep_alive)
register('get', {'allow-oom'}, function(args) return read(args[1])[2] end)
register('list', {'allow-oom'}, function(args) return map(args, list) end)
register('expire', {'allow-oom'}, function(args) return map(args, expire) end)
register('cursor', {'allow-oom'}, function(args) return cursor(args[1]) end)
register('changes', {'allow-oom'}, changes)
