<script lang="ts">
  import type { ShardDetail, VoteDetail } from '#contract/api/live.ts';

  import { deviceHref } from '../../app/links.ts';
  import type { Proof } from '../../live/shard-inspector.ts';
  import Cell from '../../parts/Cell.svelte';
  import { bytes, shortHash } from '../../parts/format.ts';
  import { verdictOf } from './vote-verdict.ts';

  const { vote, detail, proof }: { vote: VoteDetail; detail: ShardDetail; proof: Proof } = $props();
  const verdict = $derived(verdictOf(vote, detail, proof));
  const SIGNATURE_LABELS = { recorded: 'signature recorded', checking: 'checking signature', valid: 'signature valid', invalid: 'signature INVALID', 'not in the receipt': 'not in the receipt' };
</script>

<li class="beside">
  <Cell kind={verdict.glyph} size={14} />
  <div class="device">
    <p><a href={deviceHref(vote.device)}>{vote.deviceName}</a> <code class="secondary">{vote.device}</code></p>
    <p class="result caption">result <code title={vote.sha256}>{shortHash(vote.sha256)}</code> · {bytes(vote.size)}</p>
    {#if vote.reason}<p class="fault">{vote.reason}</p>{/if}
  </div>
  <div class="status">
    <p class={{ fault: verdict.glyph === 'failed' }}>{verdict.status}</p>
    <p class={['signature caption', { fault: verdict.signature === 'invalid' }]} title={vote.signature}>{SIGNATURE_LABELS[verdict.signature]}</p>
  </div>
</li>

<style>
  li {
    gap: var(--sp-3);
    padding: 10px 0;
    border-bottom: 1px solid var(--line);
  }
  .device {
    flex: 1;
    min-width: 0;
  }
  a {
    font-weight: 520;
    margin-right: 6px;
  }
  /* Browsers break lines at hyphens, and device ids have one. */
  .device code {
    display: inline-block;
  }
  .status {
    text-align: right;
    white-space: nowrap;
  }
</style>
