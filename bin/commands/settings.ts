import { GridError } from '#runtime/errors.ts';
import { trustAuthoritiesOf } from '#runtime/net/system-authorities.ts';
import { LOG_LEVELS, type LogLevel } from '#runtime/observe/log-levels.ts';
import { connectionOf } from '#sdk/client/credentials.ts';
import { createGridClient, type GridClient } from '#sdk/client/grid-client.ts';
import { nodeRequest } from '#runtime/net/node-request.ts';
import { collectBuffersEarly } from '../launcher/heap-flags.ts';

export { DATA_FOLDER, ROOT, STATE_FOLDER, version } from '#runtime/programs/locations.js';
export { DEFAULT_PORT, DEFAULT_URL } from '#sdk/client/grid-client.ts';
export { parseWhole } from '#sdk/client/run-flags/units.ts';

/** Options that every client command takes. */
export interface GridOptions {
  readonly url?: string;
  readonly key?: string;
  readonly pin?: string;
  readonly json?: boolean;
}

export function clientOf(options: GridOptions, jsonWith = nodeRequest): GridClient {
  const connection = connectionOf(options);
  trustAuthoritiesOf(connection);
  collectBuffersEarly();
  return createGridClient({ ...connection, jsonWith, program: 'cli' });
}

export function pinOption(options: Pick<GridOptions, 'pin'>): string | undefined {
  const pin = options.pin ?? process.env['CORPGRID_PIN'];
  return pin === '' || pin === 'none' ? undefined : pin;
}

export function parseLevel(text: string): LogLevel {
  const level = LOG_LEVELS.find((l) => l === text);
  if (level === undefined)
    throw new GridError('BAD_CONFIGURATION', `${JSON.stringify(text)} is not a log level`, {
      path: '--log',
      fix: `one of ${LOG_LEVELS.join(', ')}`,
    });
  return level;
}
