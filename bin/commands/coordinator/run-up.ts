import { flushCompileCache } from 'node:module';
import path from 'node:path';

import type { Command } from 'commander';

import { modelConverter } from '#bin/conversion/converter.ts';
import { argumentsOf } from '#bin/service/service-arguments.ts';
import { CLI } from '#bin/terminal/cli-name.ts';
import { EXIT, note, print, printJson } from '#bin/terminal/print.ts';
import { logFor } from '#bin/terminal/terminal-log.ts';
import { SYSTEMS } from '#contract/jobs/requirements.ts';
import { startCoordinator, type Coordinator } from '#coordinator/coordinator.ts';
import type { TlsOption } from '#coordinator/tls.ts';
import { oidcSettingsOf } from '#gateway/access/oidc-settings.ts';
import { parseTrustedProxies } from '#gateway/http/client-address.ts';
import { GridError, messageOf } from '#runtime/errors.ts';
import { isExposed, listenUrl } from '#runtime/listen-url.ts';
import { trustSystemAuthorities } from '#runtime/net/system-authorities.ts';
import { s3SettingsOf } from '#runtime/objects/s3-settings.ts';
import { startFailure } from '#runtime/os/disk-space.ts';
import { IS_CLONE } from '#runtime/programs/locations.js';
import { reportWait } from '#runtime/programs/report-wait.js';
import { credentialsFile } from '#sdk/client/credentials.ts';
import { checkGridUrl } from '#sdk/client/grid-client.ts';

import { ensureUiBuilt } from '../../launcher/build-ui.ts';
import { limitHeapGrowth } from '../../launcher/heap-flags.ts';
import { type AccessOptions, parseHosts } from '../access-options.ts';
import { backupFolderOf, secretsKeyAdvice } from './backup-options.ts';
import { accessArguments, findLocalSandbox, softwareArguments, startLocalAgent } from './local-agent.ts';
import { keepFirstKey, operatorName, storeOperatorKey } from './operator-credentials.ts';
import { takeOverRestoredAgent } from './restored-agent.ts';
import { DEFAULT_URL, parseLevel, parseWhole, ROOT, version } from '../settings.ts';
import { beginIn } from './start-folder.ts';
import { tlsOptionOf, type TlsFlags } from './tls-options.ts';
import { untilStopped } from '../until-stopped.ts';

export interface UpOptions extends TlsFlags, AccessOptions {
  readonly data: string;
  readonly listen: string;
  readonly port: string;
  readonly advertise?: string;
  readonly trustProxy?: string;
  readonly backup?: string;
  readonly keepDays?: string;
  readonly keepEvents?: string;
  readonly keepAnswers?: string;
  readonly allowOrigin?: readonly string[];
  readonly withAgent?: boolean;
  readonly sandbox?: 'own';
  readonly hideKey?: boolean;
  readonly ui: boolean;
  readonly json?: boolean;
  readonly log: string;
}

/** Runs a coordinator until it is stopped. */
export async function runUp(options: UpOptions, command: Command): Promise<void> {
  const log = logFor('coordinator', parseLevel(options.log));
  const dataFolder = path.resolve(options.data);
  const backup = options.backup ?? (process.env['CORPGRID_BACKUP'] || undefined);
  const backupFolder = backup === undefined ? undefined : backupFolderOf(backup, dataFolder);
  const s3 = s3SettingsOf(process.env);
  const port = parseWhole(options.port, '--port', 0, 65_535);
  const proxies = options.trustProxy ?? process.env['CORPGRID_TRUST_PROXY'];
  const trustedProxies = proxies ? parseTrustedProxies(proxies, '--trust-proxy') : undefined;
  const auditShare = auditShareOf(process.env['CORPGRID_AUDIT_SHARE']);
  const keepMs = retentionMsOf(KEEP_DAYS, options.keepDays);
  const keepAnswersMs = retentionMsOf(KEEP_ANSWERS, options.keepAnswers);
  const isLoopbackOnly = URL.canParse(listenUrl(options.listen, 1)) && !isExposed(options.listen);
  const chosenTls = tlsOptionOf(options, process.env);
  const tls = chosenTls === 'off' ? undefined : (chosenTls ?? (isLoopbackOnly ? undefined : 'auto'));
  const keepEventsMs = retentionMsOf(KEEP_EVENTS, options.keepEvents);
  const oidc = oidcSettingsOf(process.env);
  const access = [...accessArguments(options), ...(await softwareArguments(options, options.data))];
  if (options.sandbox !== undefined && options.withAgent !== true)
    throw new GridError('BAD_CONFIGURATION', '--sandbox cannot be used without a local agent', { fix: 'add --with-agent' });
  const bucketHosts = parseHosts([process.env['CORPGRID_BUCKET_HOSTS'] || 'none'], 'CORPGRID_BUCKET_HOSTS');
  const smtp = smtpOf(process.env);
  const publicUrl = process.env['CORPGRID_PUBLIC_URL'] ? originOf(process.env['CORPGRID_PUBLIC_URL'], 'CORPGRID_PUBLIC_URL') : undefined;
  // The identity provider, the model hub behind an inspecting proxy, S3 and PostgreSQL may have certificates of a company's own authority.
  trustSystemAuthorities();
  limitHeapGrowth();
  // Node would write the cache only at the exit, too late for the local agent and for a restart after a crash.
  flushCompileCache();
  const stopping = untilStopped();
  const folder = await beginIn(dataFolder).catch(async (error: unknown) => {
    throw await startFailure(error, dataFolder);
  });
  const isPrivate = isLoopbackOnly && trustedProxies === undefined;
  const sandboxSearch = options.withAgent === true ? findLocalSandbox(options.sandbox === 'own', isPrivate, dataFolder) : undefined;
  const system = SYSTEMS.find((name) => name === process.platform) ?? 'linux';
  const start = async (): Promise<Coordinator> => {
    // The installed package contains the built UI.
    if (options.ui && IS_CLONE) await ensureUiBuilt((line) => void process.stderr.write(`${line}\n`));
    return startCoordinator({
      dataFolder,
      backupFolder,
      databaseUrl: process.env['DATABASE_URL'],
      redisUrl: process.env['REDIS_URL'],
      modelHubUrl: process.env['HF_ENDPOINT'],
      modelHubToken: process.env['HF_TOKEN'],
      modelConverter,
      auditShare,
      keepMs,
      keepAnswersMs,
      keepEventsMs,
      oidc,
      secretsKey: process.env['CORPGRID_SECRETS_KEY'],
      bucketHosts,
      smtp,
      localAgent: sandboxSearch && { system, isPrivate, hasOwnSandbox: sandboxSearch.then(({ isOwn }) => isOwn) },
      restartArgs: restartArguments(command, chosenTls),
      publicUrl,
      s3,
      advertise: options.advertise === undefined ? undefined : checkGridUrl(options.advertise),
      trustedProxies,
      listen: options.listen,
      port,
      tls,
      isTlsDefault: chosenTls === undefined,
      uiFolder: options.ui ? path.join(ROOT, 'ui', 'dist') : path.join(dataFolder, 'no-ui'),
      allowedOrigins: (options.allowOrigin ?? []).map((text) => originOf(text, '--allow-origin')),
      version: version(),
      log,
      onFailed: stopping.fail,
    });
  };
  const coordinator = await start()
    .finally(reportWait('starting'))
    .catch(async (error: unknown) => {
      // Diagnose the failure first, because discarding the folder frees disk space.
      const failure = await startFailure(error, dataFolder);
      await sandboxSearch;
      await folder.discard();
      throw failure;
    });
  await folder.keep();
  const sandbox = await sandboxSearch;
  if (sandbox?.notice !== undefined) note(sandbox.notice);
  if (backupFolder !== undefined) note(secretsKeyAdvice(dataFolder));
  const url = listenUrl(options.listen, coordinator.port, undefined, tls === undefined ? 'http' : 'https');
  const stored = await storeKey(coordinator, url, dataFolder);
  const keyFile = stored === null ? await keepFirstKey(coordinator.firstKey, dataFolder) : undefined;
  // Output that goes neither to a terminal nor to a program ends up in logs.
  const isShown = (options.json === true || process.stdout.isTTY) && options.hideKey !== true;
  const firstKey = isShown ? coordinator.firstKey : null;
  if (options.json === true) {
    const { gridKey, database } = coordinator;
    printJson({ url, pin: coordinator.tls?.pin ?? null, adminKey: firstKey, gridKey, data: dataFolder, database });
  } else {
    const link = options.ui && process.stdout.isTTY ? await coordinator.operator.signInLink(operatorName()).catch(() => null) : null;
    printStartBanner(coordinator, { url, publicUrl: publicUrl ?? url, dataFolder, stored, keyFile, firstKey, link: link?.path });
  }
  if (sandbox)
    await takeOverRestoredAgent(dataFolder, coordinator.operator).catch((error: unknown) =>
      note(`the local agent enrols as a new device: ${messageOf(error)}`),
    );
  const agent = sandbox && startLocalAgent({ coordinator, url, dataFolder, level: options.log, args: [...access, ...sandbox.args] });

  const signal = await stopping.stopped;
  const failed = signal === 'failed';
  process.stderr.write(failed ? 'the coordinator exceeded its restart limit; stopping ...\n' : 'stopping ...\n');
  await agent?.stop();
  await coordinator.stop();
  if (failed)
    throw new GridError('INTERNAL', 'the coordinator stopped after repeated failures', {
      fix: 'check its log for the cause, then start it again',
    });
  process.exitCode = signal === 'SIGINT' ? EXIT.interrupted : EXIT.done;
}

/** The given options, without the folders, which a restore chooses, and the form of the output. TLS may have come from variables. */
function restartArguments(command: Command, tls: TlsOption | 'off' | undefined): string[] {
  const given = command.options.flatMap((option) => {
    const { long = '' } = option;
    const isRepeated = command.getOptionValueSource(option.attributeName()) === 'cli' && !/^--(data|backup|json|log|tls.*)$/.test(long);
    return isRepeated ? argumentsOf(option, long, command.getOptionValue(option.attributeName())) : [];
  });
  return given.concat(typeof tls === 'string' ? `--tls=${tls}` : tls ? [`--tls-cert=${tls.certFile}`, `--tls-key=${tls.keyFile}`] : []);
}

/** Normalizes an origin to the form that browsers send. @throws GridError BAD_CONFIGURATION */
function originOf(text: string, setting: string): string {
  const origin = text === '*' ? text : URL.parse(text)?.origin;
  if (origin !== undefined && origin !== 'null') return origin;
  throw new GridError('BAD_CONFIGURATION', `${text} is not an origin`, {
    path: setting,
    fix: `give an origin such as https://app.example${setting === '--allow-origin' ? ', or *' : ''}`,
  });
}

/** The URL may hold a password, so the error does not quote it. @throws GridError BAD_CONFIGURATION */
function smtpOf({ CORPGRID_SMTP_URL: text, CORPGRID_SMTP_FROM: from = '' }: NodeJS.ProcessEnv): { url: URL; from: string } | undefined {
  if (!text) return undefined;
  const url = /^smtps?:\/\/[^/?#]+\/?$/.test(text) ? URL.parse(text) : null;
  if (url !== null && from.includes('@')) return { url, from };
  throw new GridError('BAD_CONFIGURATION', 'mail needs an SMTP server and the address of its sender', {
    path: url === null ? 'CORPGRID_SMTP_URL' : 'CORPGRID_SMTP_FROM',
    fix: url === null ? 'give smtp://[USER:PASSWORD@]HOST[:PORT] or smtps://…, with the password percent-encoded' : 'give a mail address',
  });
}

/** The retention settings, each with its flag, variable, unit and maximum. */
const KEEP_DAYS = { flag: '--keep-days', variable: 'CORPGRID_KEEP_DAYS', unitMs: 86_400_000, most: 36_500 };
const KEEP_EVENTS = { ...KEEP_DAYS, flag: '--keep-events', variable: 'CORPGRID_KEEP_EVENTS' };
const KEEP_ANSWERS = { flag: '--keep-answers', variable: 'CORPGRID_KEEP_ANSWERS', unitMs: 60_000, most: 1_440 };

/** Undefined if neither the flag nor the variable is set. @throws GridError BAD_CONFIGURATION */
function retentionMsOf({ flag, variable, unitMs, most }: typeof KEEP_DAYS, given: string | undefined): number | undefined {
  if (given !== undefined) return parseWhole(given, flag, 1, most) * unitMs;
  const text = process.env[variable];
  return text === undefined || text === '' ? undefined : parseWhole(text, variable, 1, most) * unitMs;
}

/** @throws GridError BAD_CONFIGURATION */
function auditShareOf(text: string | undefined): number | undefined {
  if (text === undefined || text === '') return undefined;
  const share = Number(text);
  if (share >= 0 && share <= 1) return share;
  throw new GridError('BAD_CONFIGURATION', `${text} is not a valid fraction of completions`, {
    path: 'CORPGRID_AUDIT_SHARE',
    fix: 'give a number from 0 to 1',
  });
}

interface Announcement {
  readonly url: string;
  readonly publicUrl: string;
  readonly dataFolder: string;
  /** Null: no key was stored. */
  readonly stored: { readonly file: string; readonly isDefault: boolean } | null;
  /** The file with the first admin key, if no login was stored. */
  readonly keyFile: string | undefined;
  /** Null: there is no new admin key, or it must not be printed. */
  readonly firstKey: string | null;
  readonly link: string | undefined;
}

/** The grid runs without stored credentials, so a failure is only reported. */
async function storeKey(coordinator: Coordinator, url: string, dataFolder: string): Promise<Announcement['stored']> {
  const file = credentialsFile();
  if (file === undefined) return null;
  try {
    return { file, isDefault: await storeOperatorKey(file, coordinator, { url, dataFolder }) };
  } catch (error) {
    note(`no key was stored for commands (CORPGRID_CREDENTIALS=none turns this off): ${messageOf(error)}`);
    return null;
  }
}

function printStartBanner(
  { database, gridKey, tls }: Coordinator,
  { url, publicUrl, dataFolder, stored, keyFile, firstKey, link }: Announcement,
): void {
  const lines: [what: string, text: string][] = [
    ['submit a job', IS_CLONE ? `${CLI} submit examples/render/job.yaml` : `${CLI} run --no-workdir -- echo hello`],
    ['join a machine', `${CLI} tokens create`],
    ['data', `${dataFolder} (${database === 'embedded' ? 'embedded PostgreSQL 18' : 'database from DATABASE_URL'})`],
    ['grid key', gridKey],
  ];
  if (firstKey !== null) lines.unshift(['admin key', `${firstKey} (shown this once)`]);
  if (link !== undefined) lines.unshift(['open it', `${url}${link} (works once, within 10 minutes)`]);
  if (keyFile !== undefined) lines.push(['admin key file', keyFile]);
  if (tls !== undefined) lines.push(['certificate', tls.certFile], ['certificate pin', tls.pin]);
  print(`CorpGrid runs at ${url}`);
  for (const [what, text] of lines) print(`  ${`${what}:`.padEnd(17)}${text}`);
  if (stored !== null) print(`Your commands use the key in ${stored.file}${stored.isDefault ? '' : `, with --url ${url}`}.`);
  print(
    `${stored === null ? 'Commands' : 'Elsewhere, commands'} take the admin key from CORPGRID_KEY${firstKey === null ? '' : `: export CORPGRID_KEY=${firstKey}`}`,
  );
  // Without the variable, commands use the default URL, where another grid may be running.
  if (publicUrl !== DEFAULT_URL) print(`and the address from CORPGRID_URL: export CORPGRID_URL=${publicUrl}`);
  if (tls?.isSelfSigned === true) print(`and the pin from CORPGRID_PIN: export CORPGRID_PIN=${tls.pin}`);
  print('Ctrl-C stops it.');
}
