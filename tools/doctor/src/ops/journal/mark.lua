#!lua flags=allow-oom
-- Moves a stream's mark and trims the stream. `Move` in mark.rs describes the arguments and the reply.

-- The server's error for a missing permission does not name the command.
local function call(command, ...)
  local reply = redis.pcall(command, ...)
  if type(reply) == 'table' and reply.err then error({err = reply.err .. ' (running ' .. command .. ')'}) end
  return reply
end

call('ATOMIC')
local key, WITNESS = KEYS[1], 7
local mark, old_name, name, id, counted, trim = unpack(ARGV, 1, WITNESS - 1)

local function xinfo(subject, ...)
  local by_name = {}
  for _, list in ipairs(call('XINFO', subject, key, ...)) do
    local fields = {}
    for at = 1, #list, 2 do fields[list[at]] = list[at + 1] end
    by_name[fields.name] = fields
  end
  return by_name
end

-- Lua's numbers cannot hold 64 bits, so ids are compared as padded text.
local function is_below(one, other)
  local function pad(digits) return string.rep('0', 20 - #digits) .. digits end
  return one:gsub('%d+', pad) < other:gsub('%d+', pad)
end

local function lower(one, other)
  if one and other and is_below(other, one) then return other end
  return one or other
end

local function has_witness()
  local entry = call('XRANGE', key, ARGV[WITNESS], ARGV[WITNESS])[1]
  if not entry or #entry[2] ~= #ARGV - WITNESS then return false end
  for at, word in ipairs(entry[2]) do
    if word ~= ARGV[WITNESS + at] then return false end
  end
  return true
end

local groups = xinfo('GROUPS')
local current = groups[mark] and next(xinfo('CONSUMERS', mark)) or ''
local moves = current ~= name or name == ''
if moves then
  if current ~= old_name then return false end
  if ARGV[WITNESS] and not has_witness() then return false end
  call('XGROUP', groups[mark] and 'SETID' or 'CREATE', key, mark, id, 'ENTRIESREAD', counted)
  if current ~= '' then call('XGROUP', 'DELCONSUMER', key, mark, current) end
  if name ~= '' then call('XGROUP', 'CREATECONSUMER', key, mark, name) end
end
local reply = {moves and 1 or 0, 0, false}
if trim == 'nothing' then return reply end

local first_kept
local function keep(from) first_kept = lower(first_kept, from) end
local function keep_after(last)
  for _, entry in ipairs(call('XRANGE', key, last, '+', 'COUNT', 2)) do
    if entry[1] ~= last then keep(entry[1]) end
  end
end

keep_after(id)
groups[mark] = nil
for _, group in pairs(groups) do
  local delivered, pending = group['last-delivered-id'], call('XPENDING', key, group.name)[2]
  if trim == 'acknowledged' then
    keep_after(delivered)
    keep(pending)
  elseif is_below(delivered, id) or (pending and not is_below(id, pending)) then
    table.insert(reply, {group.name, delivered, pending})
  end
end

local function trim_before(bound, ...)
  reply[2] = reply[2] + call('XTRIM', key, bound and 'MINID' or 'MAXLEN', bound or 0, ...)
end
-- Only ACKED knows of the groups that a change stream awaits. It visits each entry, so it gets just the first.
local first, second = unpack(call('XRANGE', key, '-', '+', 'COUNT', 2))
trim_before(lower(first_kept, second and second[1]), 'ACKED')
local is_needed = reply[2] == 0
if is_needed and trim == 'acknowledged' then return reply end
trim_before(first_kept)
if is_needed and reply[2] > 0 then reply[3] = first[1] end
return reply
