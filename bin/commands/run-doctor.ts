import path from 'node:path';

import { checkAgent, findMachineSandbox } from '#bin/doctor/agent.ts';
import { checkAgentLevels, checkCoordinators, checkMaintenance } from '#bin/doctor/coordinators.ts';
import { runCheck } from '#bin/doctor/finding.ts';
import { checkGrids } from '#bin/doctor/grid.ts';
import { checkJobAccess } from '#bin/doctor/job-access.ts';
import { rateNode } from '#bin/doctor/thresholds.ts';
import { checkDisk, checkFolder, checkKey, checkPort } from '#bin/doctor/folder-and-port.ts';
import type { SelfTestOptions } from '#bin/doctor/options.ts';
import { reportFindings } from '#bin/doctor/report.ts';
import { checkSecretsKey } from '#bin/doctor/secrets-key.ts';
import { runSelfTest } from '#bin/doctor/self-test.ts';
import { checkDatabase, checkDatabaseClock, checkObjects, checkRedis } from '#bin/doctor/servers.ts';
import { pinOrigins } from '#runtime/net/pinned.ts';
import { trustSystemAuthorities } from '#runtime/net/system-authorities.ts';
import { connectionOf } from '#sdk/client/credentials.ts';
import { checkGridUrls } from '#sdk/client/grid-client.ts';

import { parseWhole } from './settings.ts';

export interface DoctorOptions extends SelfTestOptions {
  readonly data: string;
  readonly state: string;
  readonly listen: string;
  readonly port: string;
  readonly url?: string;
  readonly pin?: string;
}

/** Runs every check in the order in which a start depends on them. The exit code is 1 if a check failed. */
export async function runDoctor(options: DoctorOptions): Promise<void> {
  const data = path.resolve(options.data);
  const state = path.resolve(options.state);
  const localState = path.join(data, 'local-agent');
  if (options.selfTest === true || options.report !== undefined) return runSelfTest(options, state, localState);
  const port = parseWhole(options.port, '--port', 1, 65_535);
  const connection = connectionOf(options);
  const urls = checkGridUrls(connection.url);
  pinOrigins(urls, connection.pin);
  trustSystemAuthorities();
  const env = process.env;
  const findings = await Promise.all([
    runCheck('node', () => rateNode(process.version)),
    runCheck('data folder', () => checkFolder(data)),
    runCheck('disk space', () => checkDisk(data)),
    runCheck('grid key', () => checkKey(path.join(data, 'keys'), 'grid')),
    runCheck('secrets key', () => checkSecretsKey(path.join(data, 'keys'), env['CORPGRID_SECRETS_KEY'])),
    runCheck('database', () => checkDatabase(env, data)),
    runCheck('database clock', () => checkDatabaseClock(env, data)),
    runCheck('redis', () => checkRedis(env)),
    runCheck('object store', () => checkObjects(env, data)),
    runCheck('port', () => checkPort(options.listen, port)),
    runCheck('agent folder', () => checkFolder(state)),
    runCheck('device key', () => checkKey(path.join(state, 'keys'), 'device')),
    runCheck('local device key', () => checkKey(path.join(localState, 'keys'), 'device')),
    checkAgent(findMachineSandbox(state, localState)),
    checkJobAccess(),
    checkGrids(urls),
    checkCoordinators(connection),
    checkMaintenance(connection),
    checkAgentLevels(connection),
  ]);
  reportFindings(findings.flat(), options);
}
