<script lang="ts">
  import type { JobSummary } from '#contract/api/live.ts';

  import type { ShardView } from '../../live/shard-inspector.ts';
  import Button from '../../parts/Button.svelte';
  import { bytes, counted } from '../../parts/format.ts';
  import { saveJson } from '../../parts/save-file.ts';
  import Skeleton from '../../parts/Skeleton.svelte';
  import ProofNotice from './ProofNotice.svelte';
  import VoteRow from './VoteRow.svelte';
  import { isByTrusted } from './vote-verdict.ts';

  /** The votes, hashes and receipt of the selected shard, and what this browser verified. */
  const { view, summary }: { view: ShardView; summary: JobSummary } = $props();
  const { detail, proof } = $derived(view);

  const rule = $derived.by(() => {
    if (detail === null) return '';
    if (isByTrusted(detail)) return 'A trusted device decided.';
    if (detail.maxError !== undefined) return `A result is accepted when its probability of error is at most ${detail.maxError}.`;
    return detail.quorum > 1 ? `A result needs ${counted(detail.quorum, 'equal vote')} from different devices.` : 'Each shard runs once. A quorum of 2 compares the results of two devices.';
  });
</script>

{#if detail === null}
  {#if view.phase === 'loading'}<Skeleton label="The votes are loading" rows={3} />{/if}
{:else}
  {const receiptName = $derived(`receipt-${detail.job.slice(0, 8)}-${detail.index}.json`)}
  <ProofNotice {proof} {detail} />
  {#if detail.votes.length > 0}
    <ul aria-label="Votes">
      {#each detail.votes as vote (`${vote.fence.epoch}.${vote.fence.seq}`)}<VoteRow {vote} {detail} {proof} />{/each}
    </ul>
  {/if}
  <dl class="properties">
    <dt>Rule</dt>
    <dd>{rule}{detail.votes.length === 0 && detail.output === null ? ' No device has returned a result.' : ''}</dd>
    <dt>Program hash</dt>
    <dd><code>{summary.module}</code></dd>
    {#if summary.environment?.hash}<dt>Environment</dt><dd><code>{summary.environment.hash}</code></dd>{/if}
    {#if detail.output}<dt>Output hash</dt><dd><code>{detail.output.sha256}</code> ({bytes(detail.output.size)})</dd>{/if}
  </dl>
  {#if proof.phase === 'checked'}
    <div class="toolbar">
      <Button onclick={() => saveJson(receiptName, proof.receipt)}>Save receipt</Button>
      <p class="quiet">This check used scripts from the coordinator. <code>corpgrid verify {receiptName}</code> is independent of it.</p>
    </div>
  {/if}
{/if}

<style>
  ul {
    border-top: 1px solid var(--line);
  }
  p {
    flex: 1 1 240px;
    font-size: var(--fs-1);
  }
</style>
