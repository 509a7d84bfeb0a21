<script lang="ts">
  import type { ShardDetail } from '#contract/api/live.ts';

  import { tolerantStorage } from '../../app/storage.ts';
  import { createPinnedKey } from '../../live/pinned-key.ts';
  import type { Proof } from '../../live/shard-inspector.ts';
  import Button from '../../parts/Button.svelte';
  import { numberWord } from '../../parts/format.ts';
  import Notice from '../../parts/Notice.svelte';
  import Sentence from '../../parts/Sentence.svelte';
  import { isChecked } from './vote-verdict.ts';

  /** The result of verifying a shard's receipt in this browser. With `onlyFaults`, a receipt that is valid or not yet checked shows nothing. */
  const { proof, detail, onlyFaults = false }: { proof: Proof; detail: ShardDetail; onlyFaults?: boolean } = $props();
  const dissent = $derived(detail.votes.filter((vote) => vote.state === 'accepted' && !vote.agrees && detail.output !== null));

  const pinned = createPinnedKey(tolerantStorage(() => localStorage));
  let trusted = $state('');
  const gridKey = $derived(proof.phase === 'checked' && proof.check.valid ? proof.check.gridKey : null);
  const keyChanged = $derived(gridKey !== null && gridKey !== trusted && pinned.see(gridKey) === 'changed');
  function trust(): void {
    if (gridKey === null) return;
    pinned.trust(gridKey);
    trusted = gridKey;
  }
</script>

{#if onlyFaults && !keyChanged && (proof.phase !== 'checked' || proof.check.valid)}
  <!-- The Verification tab has the rest. -->
{:else if proof.phase === 'checked'}
  {const valid = $derived(proof.check.votes.filter((vote) => vote.valid).length)}
  {#if keyChanged && gridKey !== null}
    <Notice tone="bad" role="alert">
      <p><b>The signing key of this grid has changed.</b></p>
      <p>The signatures are valid, but were made with key <code title={gridKey}>{gridKey.slice(0, 16)}</code>. Trust it only if the grid was reinstalled.</p>
      <p class="trust"><Button onclick={trust}>Trust this key from now on</Button></p>
    </Notice>
  {:else if proof.check.valid}
    <Notice tone="good" role="status">
      <p>{numberWord(valid)} Ed25519 {valid === 1 ? 'signature' : 'signatures'} verified in this browser.</p>
      {#if !isChecked(detail)}<p>One device computed this result, and no other verified it.</p>{/if}
      {#each dissent as vote (vote.device)}<p>{vote.deviceName} disagreed.</p>{/each}
      <p>Sealed with the grid's key <code title={proof.check.gridKey}>{proof.check.gridKey.slice(0, 16)}</code>.</p>
    </Notice>
  {:else}
    <Notice tone="bad" role="alert">
      <p><b>The receipt of this shard is not valid.</b></p>
      {#each proof.check.reasons as reason (reason)}<p><Sentence text={reason} /></p>{/each}
    </Notice>
  {/if}
{:else if proof.phase === 'checking'}
  <Notice tone="note" role="status"><p>Checking the signatures in this browser.</p></Notice>
{:else if proof.phase === 'unchecked'}
  <Notice tone="warn" role="status">
    <p>The signatures could not be checked here.</p>
    <p><Sentence text={proof.problem.message} /></p>
  </Notice>
{:else if detail.votes.length > 0}
  <Notice tone="note">
    <p>{detail.votes.length === 1 ? 'The signature is' : 'The signatures are'} recorded, not yet verified here.</p>
    <p>A receipt exists once the job is sealed; this page then checks it.</p>
  </Notice>
{/if}

<style>
  .trust {
    margin-top: var(--sp-2);
  }
</style>
