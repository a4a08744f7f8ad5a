set -aef
settings=/run/secrets/journal/journal.env key=/run/secrets/journal/journal.key
[ -n "$(ls ${settings%/*} 2>/dev/null)" ] || exec echo "nothing is archived until the journal's Secret has the key journal.env"
[ ! -e $key ] || HOLDFAST_BACKUP_KEY_FILE=$key
REDISCLI_AUTH=$(tr -d '\r' </run/secrets/holdfast/password)
eval "$(tr -d '\r' <$settings)"
exec holdfast-doctor journal archive "$JOURNAL_URL" $TLS_FLAGS --to "${JOURNAL_TO:?}" --pattern "${JOURNAL_PATTERN:?}" $JOURNAL_FLAGS
