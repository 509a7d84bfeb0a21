import { SLOW_ASK } from '#actors/ask-deadlines.ts';
import type { GenerationArgs } from '#actors/generation/generation-args.ts';
import type { GenerationResult } from '#actors/generation/generation-sink.ts';
import type { GenerationRef } from '#actors/generation/generation.protocol.ts';
import type { Services } from '#actors/services.ts';
import { traitsOf } from '#contract/inference/model-settings.ts';
import type { AuditFinding } from '#contract/receipts/answer-receipt.ts';
import type { Clock } from '#runtime/actor/host.ts';
import { isOwner, isTemporary } from '#store/principal.ts';
import type { DeviceRow } from '#store/rows.ts';

import type { FinishedAnswer, SeenAnswer } from './answers.protocol.ts';
import {
  disputed,
  engineOf,
  judge,
  toleranceBetween,
  whyNoMoreAgree,
  type Judgement,
  type AuditorFinding,
  type Tolerance,
} from './judgement.ts';
import type { KnownDevices } from './known-devices.ts';
import { auditTaskOf, compareAnswer, type Recomputed } from './recomputed.ts';
import { attribute, devicesOf } from './split-audit.ts';

export interface AuditTools {
  readonly services: Services<'listDevices' | 'recordFinding'>;
  readonly clock: Clock;
  readonly devices: KnownDevices;
  readonly randomId: () => string;
  /** Runs a task on the model's other replicas. */
  readonly generate: (args: Omit<GenerationArgs, 'services' | 'usageLog' | 'answers' | 'attemptId'>) => GenerationRef;
}

/** The maximum number of devices that audit one completion. */
const MAX_OPINIONS = 3;

/** The outcome of an audit. */
interface Agreement {
  /** The number of agreeing devices, including the author. */
  readonly agree: number;
  readonly why: string;
}

/** The account for audits that no client requested. */
const AUDIT_ACCOUNT = { tenant: 'grid', apiKey: 'audits' };

/** Has other devices recompute a completion, and stores the finding. Null when no device could recompute it. */
export async function runAudit(tools: AuditTools, answer: FinishedAnswer): Promise<Agreement | null> {
  const { services, clock, devices } = tools;
  const { id, seen, quorum } = answer;
  const opinions: AuditorFinding[] = [];
  const confirmations = (): number => opinions.filter(({ right }) => right).length;
  const wanted = (quorum?.devices ?? 1) - 1;
  const authors = devicesOf(seen.device, answer.receipt.statement.stages, seen.routes?.flat());
  let judgement: Judgement | null = null;
  while (opinions.length < MAX_OPINIONS) {
    const involved = [...authors, ...opinions.flatMap(({ auditor, team }) => team ?? auditor)];
    const opinion = await askAuditor(tools, answer, await excludedDevices(tools, answer, involved));
    if (opinion === null) break;
    opinions.push(opinion);
    judgement = judge(seen.device, opinions);
    if (judgement !== null && (judgement.verdict !== 'right' || confirmations() >= wanted)) break;
  }
  if (opinions.length === 0) return null;
  const { verdict, why, ...found } = judgement ?? disputed(opinions);
  const teams = new Map(opinions.flatMap(({ auditor, team }) => (team === undefined ? [] : [[auditor, team] as const])));
  if (authors.length > 1) teams.set(seen.device, authors);
  const trusted = await devices.trustedAmong([...teams.values()].flat());
  const { updates: reputationUpdates, suspects } = attribute(found.reputationUpdates, teams, (device) => trusted.includes(device));
  if (suspects.length > 0) {
    services.log.warn({ answer: id, suspects }, 'a split replica computed a wrong result, and the stage is unknown');
    answer.pool.suspect(suspects);
  }
  const auditors = opinions.map((opinion) => opinion.auditor);
  if (verdict !== 'right') services.log.warn({ answer: id, device: seen.device, auditors, why }, 'completion audited');
  const finding: AuditFinding = { verdict, why: why.slice(0, 2000), auditors, at: clock.wall() };
  const record = { answer: id, finding: JSON.stringify(finding), reputationUpdates: { app: seen.model, updates: reputationUpdates } };
  await services.retrying(() => services.store.recordFinding({ ...record, at: clock.wall() }));
  if (reputationUpdates.some((update) => update.kind === 'strike')) answer.pool.judged();
  if (verdict !== 'right') return { agree: 1, why };
  const agree = 1 + confirmations();
  return { agree, why: agree > wanted ? why : whyNoMoreAgree(opinions) };
}

/** The devices to exclude: those that have given an opinion, and for a quorum the other devices of their owners, except trusted ones. */
async function excludedDevices(
  { services }: AuditTools,
  { quorum }: FinishedAnswer,
  involved: readonly string[],
): Promise<readonly string[]> {
  if (quorum === undefined) return involved;
  const [all, signers] = await Promise.all([services.store.listDevices(), services.store.listDevices(involved)]);
  const owners = new Set(signers.flatMap(({ principal }) => (isOwner(principal) || isTemporary(principal) ? principal : [])));
  const ofSameOwners = all.filter(({ id, principal, trusted }) => owners.has(principal) && !trusted && !involved.includes(id));
  return [...involved, ...ofSameOwners.map(({ id }) => id)];
}

/** Asks another device, preferably one with the same engine, which allows a tighter tolerance. Null if no other device can. */
async function askAuditor(tools: AuditTools, answer: FinishedAnswer, notOn: readonly string[]): Promise<AuditorFinding | null> {
  const { receipt, seen, pool } = answer;
  // Read the device again: it may have registered GPUs since it was first seen.
  const gpus = (await tools.devices.find(seen.device, true))?.capabilities?.gpus ?? [];
  const engine = engineOf(receipt.statement.engine, gpus);
  const { replicas } = await pool.report(undefined, SLOW_ASK);
  const withOtherEngine = replicas
    .filter((replica) => replica.state !== 'ready' || replica.engine !== engine || replica.cpuBytes !== undefined)
    .map(({ device }) => device);
  // The tolerance depends on the auditor's replica, which may have been loaded for this audit.
  const tolerance = async ({ device: auditor, stages }: GenerationResult): Promise<Tolerance> => {
    const now = await pool.report(undefined, SLOW_ASK);
    const replica = now.replicas.find(({ device, state }) => device === auditor && state === 'ready');
    const isOffloaded = replica?.cpuBytes !== undefined || (engine !== null && traitsOf(receipt.statement.engine).isOffloaded);
    // The engines of stages from before a coordinator's restart are unknown.
    const isMixed =
      seen.routes?.[0]?.length === 0 || [...(seen.routes?.flat() ?? []), ...(stages ?? [])].some((one) => one.engine !== engine);
    return toleranceBetween(engine, replica?.engine, isOffloaded || isMixed);
  };
  const fromSameEngine =
    withOtherEngine.length === 0
      ? null
      : await compute(tools, answer, { notOn: [...notOn, ...withOtherEngine], readyOnly: true }, tolerance);
  return fromSameEngine ?? compute(tools, answer, { notOn, readyOnly: answer.quorum === undefined }, tolerance);
}

async function compute(
  { clock, devices, randomId, generate }: AuditTools,
  { receipt, seen, modelName, pool, tenant, pools, deviceLimits, quorum }: FinishedAnswer,
  { notOn, readyOnly }: { readonly notOn: readonly string[]; readonly readyOnly: boolean },
  toleranceOf: (audit: GenerationResult) => Promise<Tolerance>,
): Promise<AuditorFinding | null> {
  const { promise, resolve } = Promise.withResolvers<GenerationResult | null>();
  let gaps: number[] = [];
  let prompt: string | undefined;
  let texts: Recomputed['texts'];
  generate({
    generation: randomId(),
    model: modelName,
    modelFile: seen.model,
    pool,
    work: { task: auditTaskOf(seen, receipt.statement) },
    usage: quorum === undefined ? AUDIT_ACCOUNT : { tenant, apiKey: quorum.apiKey },
    tenant,
    pools,
    deviceLimits,
    notOn,
    readyOnly,
    // No client waits for an audit, so it never preempts another generation.
    ...(quorum === undefined && { priority: -1 }),
    sink: {
      // An opinion comes from one device, so the audit restarts when it moves to another device.
      started() {
        gaps = [];
        prompt = undefined;
        texts = undefined;
      },
      text() {},
      values(values) {
        for (const gap of values.gaps ?? []) gaps.push(gap);
        prompt ??= values.prompt;
        texts ??= values.texts;
      },
      ended: (end) => resolve(end.finish === 'cancelled' ? null : end),
      failed: () => resolve(null),
      refused: () => resolve(null),
    },
  });
  const end = await promise;
  if (end === null) return null;
  const { device: auditor, promptTokens: tokens } = end;
  const team = devicesOf(auditor, end.stages);
  // An excluded device may have replaced a stage of the auditor during the audit.
  if (team.some((device) => device !== auditor && notOn.includes(device))) return null;
  // Some chat templates include the date, so a different prompt for a completion from another day proves nothing.
  if (receipt.statement.prompt !== prompt && dayOf(seen.began) !== dayOf(clock.wall())) return null;
  const contextSize = contextSizeAt(await devices.find(seen.device), seen);
  const found = compareAnswer({ ...seen, contextSize }, receipt.statement, { gaps, prompt, texts, tokens }, await toleranceOf(end));
  return { auditor, ...(team.length > 1 && { team }), trusted: (await devices.trustedAmong(team)).length === team.length, ...found };
}

/**
 * The context size with which the device serves the model. A device that has the model's file itself may serve it with a smaller context
 * than others do.
 */
function contextSizeAt(device: DeviceRow | null, { model, contextSize }: SeenAnswer): number | undefined {
  const own = device?.capabilities?.models.find(({ sha256 }) => sha256 === model);
  return own === undefined ? contextSize : Math.min(own.contextSize, contextSize ?? Infinity);
}

/** The day in UTC, as inference hosts count it. */
function dayOf(at: number): number {
  return Math.floor(at / 86_400_000);
}
