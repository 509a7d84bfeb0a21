<script lang="ts">
  import { placementText } from '#contract/inference/replica-placement.ts';

  import Button from '../../parts/Button.svelte';
  import Cell from '../../parts/Cell.svelte';
  import { count, DASH, duration } from '../../parts/format.ts';
  import Sentence from '../../parts/Sentence.svelte';
  import DeviceLink from './DeviceLink.svelte';
  import { isLoaded, placementsOf, type Replica, replicaState, speedText } from './model-state.ts';

  /** Without `onaction` it has no buttons. */
  const { replicas, onaction }: { replicas: readonly Replica[]; onaction: ((action: 'load' | 'unload', device: string) => void) | undefined } = $props();
  const MAX_ROWS = 100;
  const sorted = $derived(replicas.toSorted((a, b) => Number(isLoaded(b)) - Number(isLoaded(a))).slice(0, MAX_ROWS));
</script>

<table class="data-table stacked">
  <thead>
    <tr>
      <th scope="col">Placement</th>
      <th scope="col">State</th>
      <th scope="col" class="n">Running</th>
      <th scope="col" class="n">Tokens/s</th>
      <th scope="col" class="n">First token</th>
      {#if onaction}<th scope="col" class="n"><span class="hidden">Action</span></th>{/if}
    </tr>
  </thead>
  <tbody>
    {#each sorted as replica, index (index)}
      {const { kind, text } = $derived(replicaState(replica))}
      {const placed = $derived(placementText(replica.placement))}
      <tr>
        <td class="wraps">
          <ol>
            {#each placementsOf(replica) as { device, detail } (device)}<li><DeviceLink {device} /> <span>{detail}</span></li>{/each}
          </ol>
          {#if placed !== ''}<p class="quiet"><Sentence text={placed} isVerbatim /></p>{/if}
        </td>
        <td class="wraps" data-label="State"><Cell {kind} />{text}{#if replica.reason}<p class="quiet"><Sentence text={replica.reason} isVerbatim /></p>{/if}</td>
        <td class="n" data-label="Running">{replica.state === 'ready' ? count(replica.active) : DASH}{#if replica.state === 'ready' && replica.sequences !== undefined}<span>&nbsp;of {count(replica.sequences)}</span>{/if}</td>
        <td class="n" data-label="Tokens/s">{#if replica.speed.tokensPerSecond === null && replica.expectedTokensPerSecond !== undefined}<span title="Estimated by the planner">about {speedText(replica.expectedTokensPerSecond)}</span>{:else}{speedText(replica.speed.tokensPerSecond)}{/if}</td>
        <td class="n" data-label="First token">{duration(replica.speed.firstTokenMs)}</td>
        {#if onaction}
          <td class="row-actions"><Button onclick={() => onaction(isLoaded(replica) ? 'unload' : 'load', replica.device)}>{replica.stages ? 'Unload' : isLoaded(replica) ? 'Unload here' : 'Load here'}</Button></td>
        {/if}
      </tr>
    {/each}
  </tbody>
</table>
{#if replicas.length > MAX_ROWS}<p class="quiet">And {count(replicas.length - MAX_ROWS)} more.</p>{/if}

<style>
  th.n {
    width: 92px;
  }
  th.n:nth-child(6) {
    width: 128px;
  }
  li span {
    margin-left: var(--sp-1);
  }
  td.wraps {
    white-space: normal;
  }
  @media (min-width: 641px) {
    td {
      padding-block: var(--sp-1);
    }
  }
</style>
