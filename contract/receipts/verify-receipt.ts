import { canonicalJson } from '#runtime/identity/canonical.ts';

import { fromHex, toHex } from '../hex.ts';
import { groupsOf, readComparable } from '../jobs/comparator.ts';
import { fenceText } from '../primitives.ts';
import { keyListBytes, type SignedKeyList } from './former-keys.ts';
import { headProblem, isInLog, type LogProof } from './manifest-log.ts';
import { type Sha256Function, verifyInclusion } from './merkle.ts';
import { warningsOfNotes } from './notes.ts';
import { deliveredAttachment, earlierRunIn, leafHashOf, manifestBytes, moduleOf, Receipt, voteBytes } from './receipt.ts';
import { signedBytes } from './vote-batch.ts';

export interface ReceiptChecks {
  readonly sha256: Sha256Function;
  /** Verifies Ed25519 by the rules of runtime/identity. The signature and the public key are in hex. Must not throw. */
  readonly verify: (signature: string, message: Uint8Array, publicKey: string) => boolean;
  /** The grid's key as the verifier knows it from elsewhere. Without it, a receipt proves only that someone sealed it. */
  readonly gridKey?: string;
  /** The signed list of rotated and revoked device keys. */
  readonly formerKeys?: SignedKeyList;
}

export interface ReceiptCheck {
  readonly name:
    | 'schema'
    | 'leaf-in-tree'
    | 'manifest-signature'
    | 'in-log'
    | 'grid-key'
    | 'vote-signatures'
    | 'votes-agree'
    | 'distinct-devices'
    | 'quorum'
    | 'former-keys'
    | 'answer-signature'
    | 'answer-text'
    | 'answer-images'
    | 'output-file'
    | 'audit';
  readonly ok: boolean;
  /** A one-sentence explanation for users. */
  readonly detail: string;
}

export interface ReceiptVerdict {
  /** True if every check passed. There may still be warnings. */
  readonly ok: boolean;
  readonly checks: readonly ReceiptCheck[];
  readonly warnings: readonly string[];
}

/**
 * Verifies a receipt offline, using only the receipt and the pinned grid key, if one is given. No field is trusted before the check that
 * covers it. Never throws on hostile input: a receipt that does not match the schema fails the first check, and the other checks are
 * skipped.
 */
export function verifyReceipt(receipt: unknown, tools: ReceiptChecks): ReceiptVerdict {
  const parsed = Receipt.safeParse(receipt);
  if (!parsed.success) {
    const issue = parsed.error.issues[0];
    return {
      ok: false,
      checks: [{ name: 'schema', ok: false, detail: `${issue?.path.join('.') || 'receipt'}: ${issue?.message ?? 'wrong form'}` }],
      warnings: [],
    };
  }
  const { data } = parsed;
  const checks = [
    { name: 'schema', ok: true, detail: 'receipt of version 1' } as const,
    checkLeaf(data, tools),
    checkManifestSignature(data, tools),
    ...(data.log === undefined ? [] : [checkLog(data, data.log, tools)]),
    ...(tools.gridKey === undefined ? [] : [checkGridKey(data, tools.gridKey)]),
    checkVoteSignatures(data, tools),
    checkAgreement(data, tools),
    checkDevices(data),
    checkQuorum(data),
    ...(tools.formerKeys === undefined ? [] : [checkFormerKeys(data, tools.formerKeys, tools)]),
  ];
  return { ok: checks.every((check) => check.ok), checks, warnings: warningsFor(data, tools) };
}

function warningsFor(receipt: Receipt, { gridKey }: ReceiptChecks): string[] {
  const { manifest, leaf, outputs = {} } = receipt;
  const warnings: string[] = [];
  if (otherOutputs(receipt).some((name) => !(name in outputs) || !(leaf.output.sha256 in outputs)))
    warnings.push('outputs that differ in their bytes were compared by the grid and are too large to be in the receipt');
  if (manifest.quorum === 1 && (leaf.by ?? 'quorum') === 'quorum')
    warnings.push('unverified: one device computed this and nobody checked it');
  if (leaf.by === 'core' && manifest.version === 2 && manifest.maxError === null && leaf.votes.length < manifest.quorum)
    warnings.push(`fewer devices agreed than the quorum of ${manifest.quorum}: a trusted device decided`);
  if (deliveredAttachment(leaf.votes)?.isUnverified === true)
    warnings.push('the devices agreed on the output, but not on its attachment, which is therefore unverified');
  const earlier = earlierRunIn(receipt);
  if (earlier !== undefined)
    warnings.push(
      `job ${earlier.job} computed results of this retry before its ${earlier.module === manifest.module ? 'limits or shard inputs' : 'files'} were changed`,
    );
  warnings.push(...warningsOfNotes(outputs));
  if (gridKey === undefined) warnings.push(`the grid's key was not pinned: compare ${manifest.gridKey} with the public key of your grid`);
  return warnings;
}

function checkLeaf({ manifest, leaf, proof }: Receipt, { sha256 }: ReceiptChecks): ReceiptCheck {
  const inclusion = {
    leafHash: leafHashOf(leaf, sha256),
    index: leaf.shard,
    size: manifest.shards,
    proof: proof.map(fromHex),
    root: fromHex(manifest.root),
  };
  const ok = verifyInclusion(inclusion, sha256);
  const place = `shard ${leaf.shard} of ${manifest.shards}`;
  return { name: 'leaf-in-tree', ok, detail: ok ? `${place} is in the sealed tree` : `the leaf is not ${place} in the sealed tree` };
}

function checkManifestSignature({ manifest, manifestSignature }: Receipt, { verify }: ReceiptChecks): ReceiptCheck {
  const ok = verify(manifestSignature, manifestBytes(manifest), manifest.gridKey);
  return {
    name: 'manifest-signature',
    ok,
    detail: ok ? `signed by grid key ${manifest.gridKey}` : `not signed by grid key ${manifest.gridKey}`,
  };
}

function checkLog({ manifest, manifestSignature }: Receipt, log: LogProof, { sha256, verify }: ReceiptChecks): ReceiptCheck {
  const { size } = log.log.head;
  const inLog = isInLog({ body: canonicalJson(manifest), signature: manifestSignature }, log, sha256);
  const problem =
    headProblem(log.log, manifest.gridKey, verify) ?? (inLog ? null : 'the manifest is not at its stated position in the log');
  return { name: 'in-log', ok: problem === null, detail: problem ?? `entry ${log.position} of ${size} in the log of manifests` };
}

function checkGridKey({ manifest }: Receipt, pinned: string): ReceiptCheck {
  const ok = manifest.gridKey === pinned;
  return {
    name: 'grid-key',
    ok,
    detail: ok ? 'it is the pinned grid key' : `sealed with ${manifest.gridKey}, but the pinned grid key is ${pinned}`,
  };
}

function checkVoteSignatures({ manifest, leaf }: Receipt, { verify, sha256 }: ReceiptChecks): ReceiptCheck {
  const module = earlierRunIn({ manifest, leaf })?.module ?? moduleOf(manifest, leaf.shard);
  const origin = leaf.reusedFrom ?? { job: leaf.inheritedFrom ?? manifest.job, shard: leaf.shard };
  const reused = leaf.reusedFrom === undefined ? '' : `, which is reused from shard ${origin.shard} of job ${origin.job}`;
  const wrong = leaf.votes.filter(({ fence, inputDigest, signature, publicKey, batch, attachment, output = leaf.output }) => {
    const statement = { ...origin, fence, module, inputDigest, output, attachment };
    const bytes = signedBytes(voteBytes(statement), batch, sha256);
    return bytes === null || !verify(signature, bytes, publicKey);
  });
  const ok = wrong.length === 0;
  return {
    name: 'vote-signatures',
    ok,
    detail: ok
      ? `${leaf.votes.length} of ${leaf.votes.length} votes signed this output${reused}`
      : `wrong signature of ${wrong.map((vote) => vote.device).join(', ')}`,
  };
}

/** Checks that all votes have the same input and, under the job's comparator, equivalent outputs. The signatures are checked separately. */
function checkAgreement(receipt: Receipt, { sha256 }: ReceiptChecks): ReceiptCheck {
  const { leaf } = receipt;
  const agree = (ok: boolean, detail: string): ReceiptCheck => ({ name: 'votes-agree', ok, detail });
  const inputs = new Set(leaf.votes.map((vote) => vote.inputDigest));
  if (inputs.size !== 1) return agree(false, `the votes are about ${inputs.size} different inputs`);
  const classes = new Set(leaf.votes.map((vote) => vote.machineClass));
  if (receipt.manifest.version === 2 && receipt.manifest.homogeneous !== undefined && leaf.by !== 'core' && classes.size !== 1)
    return agree(false, `the votes are of ${classes.size} classes of machines, and the job compares within one`);
  const others = otherOutputs(receipt);
  if (others.length === 0) return agree(true, `one input, one output: ${leaf.output.sha256}`);
  const comparator = receipt.manifest.version === 2 ? receipt.manifest.comparator : undefined;
  if (comparator === undefined) return agree(false, 'the votes are about different outputs, and the job compares bytes');
  if (leaf.votes[0]?.output !== undefined) return agree(false, "the accepted output is not the first vote's");
  const values = new Map<string, ReturnType<typeof readComparable>>();
  for (const [name, text] of Object.entries(receipt.outputs ?? {})) {
    const bytes = Uint8Array.from(atob(text), (c) => c.charCodeAt(0));
    if (toHex(sha256(bytes)) !== name) return agree(false, `the output under the name ${name} has another hash`);
    values.set(name, readComparable(comparator, bytes));
  }
  if (others.some((name) => !values.has(name)) || !values.has(leaf.output.sha256))
    return agree(true, `one input; according to the grid, ${others.length + 1} outputs are equivalent (${comparator.type})`);
  const compared = leaf.votes.map(({ fence, output = leaf.output }) => ({
    fence,
    sha256: output.sha256,
    value: values.get(output.sha256) ?? null,
  }));
  const ok = groupsOf(comparator, compared).every((group) => group === leaf.output.sha256);
  const what = `${others.length + 1} outputs`;
  return agree(
    ok,
    ok ? `one input, and ${what} that are equivalent (${comparator.type})` : `${what} are not equivalent (${comparator.type})`,
  );
}

/** Digests of outputs that were voted for and are not the accepted one. */
function otherOutputs({ leaf }: Receipt): string[] {
  const names = new Set(leaf.votes.flatMap(({ output }) => output?.sha256 ?? []));
  return [...names].filter((name) => name !== leaf.output.sha256);
}

/** Discounts votes by keys that were revoked before the job was sealed, and checks that enough votes remain. */
function checkFormerKeys(receipt: Receipt, { list, signature }: SignedKeyList, { verify }: ReceiptChecks): ReceiptCheck {
  const { manifest, leaf, log } = receipt;
  const check = (ok: boolean, detail: string): ReceiptCheck => ({ name: 'former-keys', ok, detail });
  if (list.gridKey !== manifest.gridKey || !verify(signature, keyListBytes(list), list.gridKey))
    return check(false, 'the list of former keys is not signed by the grid that sealed this');
  // Without a position in the log, the order of sealing and revocation is unknown.
  const position = log?.position ?? Number.POSITIVE_INFINITY;
  const revoked = new Set(list.keys.flatMap((key) => (key.reason === 'revoked' && position >= key.until ? [key.publicKey] : [])));
  const good = leaf.votes.filter(({ publicKey }) => !revoked.has(publicKey)).length;
  if (good === leaf.votes.length) return check(true, 'no key of its votes was revoked before it was sealed');
  const needed = leaf.by === undefined || leaf.by === 'quorum' ? manifest.quorum : leaf.votes.length;
  return check(
    good >= needed,
    `${leaf.votes.length - good} of ${leaf.votes.length} votes are by keys that were revoked before it was sealed`,
  );
}

/** Checks that no device, key or fence appears twice, so that no machine or attempt counts twice. */
function checkDevices({ leaf: { votes } }: Receipt): ReceiptCheck {
  const distinct = (values: readonly string[]): boolean => new Set(values).size === values.length;
  const ok =
    distinct(votes.map((vote) => vote.device)) &&
    distinct(votes.map((vote) => vote.publicKey)) &&
    distinct(votes.map((vote) => fenceText(vote.fence)));
  return {
    name: 'distinct-devices',
    ok,
    detail: ok ? `${votes.length} different devices` : 'a device, key or fence appears twice among the votes',
  };
}

function checkQuorum({ manifest, leaf }: Receipt): ReceiptCheck {
  const count = leaf.votes.length;
  const votes = `${count} ${count === 1 ? 'vote' : 'votes'}`;
  const decided = (ok: boolean, detail: string): ReceiptCheck => ({ name: 'quorum', ok, detail });
  if (manifest.version === 1) {
    // The grid never wrote these fields under a manifest of version 1.
    if (leaf.by !== undefined || leaf.belief !== undefined)
      return decided(false, 'a version 1 receipt must not have the field `by` or `belief`');
    return decided(count >= manifest.quorum, `${votes}, the job asked for ${manifest.quorum}`);
  }
  if (leaf.by === 'core') return decided(true, `a trusted device decided (${votes})`);
  if (leaf.by === 'belief') {
    const { maxError } = manifest;
    const belief = leaf.belief ?? 0;
    const ok = maxError !== null && belief >= 1 - maxError;
    return decided(
      ok,
      `correct with probability ${belief} after ${votes}; the job asked for ${maxError === null ? 'votes' : 1 - maxError}`,
    );
  }
  return decided(leaf.by === 'quorum' && count >= manifest.quorum, `${votes}, the job asked for ${manifest.quorum}`);
}
