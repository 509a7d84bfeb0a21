import { existsSync } from 'node:fs';
import path from 'node:path';

import { parseSecretKeys } from '#coordinator/open-secrets.ts';
import { loadOrCreateKey } from '#runtime/identity/keys.ts';

import { ok, type Verdict } from './finding.ts';

/** `given` is the value of CORPGRID_SECRETS_KEY. */
export function checkSecretsKey(folder: string, given: string | undefined): Verdict {
  const file = path.join(folder, 'secrets.key');
  const hasFile = existsSync(file);
  if (hasFile) loadOrCreateKey(folder, 'secrets');
  if (parseSecretKeys(given).length > 0) return ok('from CORPGRID_SECRETS_KEY');
  return ok(
    hasFile ? `${file} is readable only by this user; back it up, as no export contains it` : 'none yet; created with the first secret',
  );
}
