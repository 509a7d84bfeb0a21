/** The advice for a user whose saved head (the log's signed size and root hash) is not a prefix of the current manifest log. */
export const SHORTENED_LOG_FIX =
  'keep your saved head as evidence. A restore from a backup also removes the later entries: if the audit log has one ' +
  'since your last check, continue with a new file';
