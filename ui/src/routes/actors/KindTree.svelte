<script lang="ts">
  import type { ActorKind } from '#contract/api/actor-summary.ts';

  import Cell from '../../parts/Cell.svelte';
  import { count, orDash } from '../../parts/format.ts';
  import { nameOfKind, purposeOfKind } from './actor-kinds.ts';
  import { statesOf } from './actor-states.ts';

  interface Props {
    kinds: readonly ActorKind[];
    selected: string;
    href: (kind: string) => string;
    onselect: () => void;
  }
  const { kinds, selected, href, onselect }: Props = $props();
</script>

<table class="data-table">
  <thead>
    <tr>
      <th scope="col" class="kind">Kind</th>
      <th scope="col" class="purpose">Purpose</th>
      <th scope="col" class="n short">Actors</th>
      <th scope="col" class="desktop-only state">State</th>
      <th scope="col" class="n short">Queued</th>
      <th scope="col" class="n long desktop-only">Deepest mailbox</th>
      <th scope="col" class="n long desktop-only">Handled</th>
      <th scope="col" class="n short">Restarts</th>
      <th scope="col" class="desktop-only">Last error</th>
    </tr>
  </thead>
  <tbody>
    {#each kinds as row (row.kind)}
      {const protocols = $derived(row.kind.split('/'))}
      {const states = $derived(statesOf(row))}
      <tr aria-current={row.kind === selected ? 'true' : undefined}>
        <th scope="row" class="row-link">
          {#if protocols.length > 1}<i style:margin-left="{(protocols.length - 2) * 16 + 3}px"></i>{/if}<a href={href(row.kind)} aria-label={protocols.map(nameOfKind).join('/')} onclick={onselect}>{nameOfKind(row.kind)}</a>
        </th>
        <td class="purpose"><span>{orDash(purposeOfKind(row.kind))}</span></td>
        <td class="n">{count(row.count)}</td>
        <td class="desktop-only"><Cell kind={states.glyph} />{states.text}</td>
        <td class="n">{count(row.queued)}</td>
        <td class="n desktop-only">{count(row.maxQueued)}</td>
        <td class="n desktop-only">{count(row.handled)}</td>
        <td class={['n', { restarted: row.restarts > 0 }]}>{count(row.restarts)}</td>
        <td class="desktop-only">{orDash(row.lastError)}</td>
      </tr>
    {/each}
  </tbody>
</table>

<style>
  i {
    display: inline-block;
    width: 8px;
    height: 9px;
    margin: 0 5px 3px;
    border: solid var(--ink-3);
    border-width: 0 0 1px 1px;
  }
  .short {
    width: 74px;
  }
  .long {
    width: 120px;
  }
  .restarted {
    color: var(--signal);
    font-weight: 600;
  }
  @media (min-width: 1000px) {
    .kind,
    .state {
      width: 150px;
    }
  }
  .purpose {
    width: 290px;
  }
  @media (max-width: 1239px) {
    .purpose {
      display: none;
    }
  }
</style>
