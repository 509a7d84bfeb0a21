import { badFlag } from '../run-flags/units.ts';

export interface PortMapping {
  /** The port in the shard. */
  readonly port: number;
  /** The port on 127.0.0.1; 0 for any free one. Default: the same number if it is free, and otherwise any. */
  readonly local?: number | undefined;
}

/** Parses `[LOCAL:]PORT`. @throws GridError */
export function parsePortMapping(text: string): PortMapping {
  const [, local, port = 0] = /^(?:(\d+):)?(\d+)$/.exec(text.trim()) ?? [];
  if (Number(port) === 0 || Math.max(Number(port), Number(local ?? 0)) > 65_535)
    throw badFlag('--publish', `${JSON.stringify(text)} is not a port from 1 to 65535`, 'write 8888, or 9000:8888 for the local port 9000');
  return { port: Number(port), ...(local !== undefined && { local: Number(local) }) };
}
