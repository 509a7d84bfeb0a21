<script lang="ts">
  import type { ActorRow } from '#contract/api/actor-summary.ts';

  import Cell from '../../parts/Cell.svelte';
  import { count, orDash } from '../../parts/format.ts';
  import { aliasOfPath } from './actor-kinds.ts';
  import { ACTOR_GLYPHS } from './actor-states.ts';

  const { actors, href }: { actors: readonly ActorRow[]; href: (path: string) => string } = $props();
</script>

<table class="data-table">
  <thead>
    <tr>
      <th scope="col">Path</th>
      <th scope="col" style:width="96px">State</th>
      <th scope="col" class="n desktop-only" style:width="130px">Mailbox</th>
      <th scope="col" class="n desktop-only" style:width="120px">Handled</th>
      <th scope="col" class="n" style:width="74px">Restarts</th>
      <th scope="col" class="desktop-only">Last error</th>
    </tr>
  </thead>
  <tbody>
    {#each actors as actor (actor.path)}
      {@const alias = aliasOfPath(actor.path)}
      <tr>
        <th scope="row" class="row-link" title={actor.path}><a href={href(actor.path)}>{actor.path}</a>{#if alias !== null}&ensp;<span class="quiet">{alias}</span>{/if}</th>
        <td><Cell kind={ACTOR_GLYPHS[actor.state]} />{actor.state}</td>
        <td class="n desktop-only">{count(actor.mailbox.depth)} <span>of {count(actor.mailbox.capacity)}</span></td>
        <td class="n desktop-only">{count(actor.handled)}</td>
        <td class="n">{count(actor.restarts)}</td>
        <td class="desktop-only">{orDash(actor.lastError)}</td>
      </tr>
    {/each}
  </tbody>
</table>
