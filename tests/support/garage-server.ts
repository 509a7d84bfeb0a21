import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { promisify } from 'node:util';

import { choosePort } from '#runtime/database/embedded/free-port.ts';
import { realHost } from '#runtime/host.ts';

import { startDaemon } from './daemon.ts';
import { SCRATCH } from './scratch.ts';

const program = (): string => process.env['CORPGRID_GARAGE'] ?? 'garage';

/** A real Garage of one node, with one bucket and a key that may use it and create others. */
export interface GarageServer {
  readonly settings: Readonly<Record<'endpoint' | 'region' | 'bucket' | 'accessKeyId' | 'secretAccessKey', string>>;
  end(): Promise<void>;
}

/** @param address the loopback address on which it serves S3 */
export async function startGarage(address = '127.0.0.1'): Promise<GarageServer> {
  const folder = await mkdtemp(path.join(SCRATCH, 'corpgrid-garage-'));
  const [rpcPort, port] = [await choosePort(realHost(), null), await choosePort(realHost(), null)];
  const hex = (bytes: number): string => randomBytes(bytes).toString('hex');
  const settings = {
    endpoint: `http://${address}:${port}`,
    region: 'garage',
    bucket: 'grid',
    accessKeyId: `GK${hex(12)}`,
    secretAccessKey: hex(32),
  };
  const config = path.join(folder, 'garage.toml');
  const lines = [
    `metadata_dir = "${folder}/meta"`,
    `data_dir = "${folder}/data"`,
    'replication_factor = 1',
    `rpc_bind_addr = "127.0.0.1:${rpcPort}"`,
    `rpc_public_addr = "127.0.0.1:${rpcPort}"`,
    `rpc_secret = "${hex(32)}"`,
    '[s3_api]',
    `s3_region = "${settings.region}"`,
    `api_bind_addr = "${address}:${port}"`,
  ];
  await writeFile(config, lines.join('\n'), { mode: 0o600 });
  const daemon = await startDaemon([program(), '-c', config, 'server'], rpcPort, { env: { ...process.env, RUST_LOG: 'warn' } });
  const garage = async (...args: string[]): Promise<string> => (await promisify(execFile)(program(), ['-c', config, ...args])).stdout;
  async function end(): Promise<void> {
    await daemon.end();
    await rm(folder, { recursive: true });
  }
  try {
    const [node = ''] = (await garage('node', 'id', '--quiet')).split('@');
    await garage('layout', 'assign', '--zone', 'test', '--capacity', '1G', node);
    await garage('layout', 'apply', '--version', '1');
    await garage('key', 'import', '--yes', settings.accessKeyId, settings.secretAccessKey);
    await garage('key', 'allow', '--create-bucket', settings.accessKeyId);
    await garage('bucket', 'create', settings.bucket);
    await garage('bucket', 'allow', '--read', '--write', '--owner', settings.bucket, '--key', settings.accessKeyId);
  } catch (error) {
    await end();
    throw error;
  }
  return { settings, end };
}
