/** For a manifest log that does not extend a saved head. */
export const SHORTENED_LOG_FIX =
  'keep your saved head as evidence. A restore from a backup also removes the later entries: if the audit log has one ' +
  'since your last check, continue with a new file';
