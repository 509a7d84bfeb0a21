<script lang="ts">
  import { reachWords } from '#contract/api/words/coordinator-words.ts';

  import { useSession } from '../../app/context.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import Cell from '../../parts/Cell.svelte';
  import Section from '../../parts/Section.svelte';

  const REFRESH_MS = 5_000;
  const polled = usePolled(useSession().http.coordinators, () => [], REFRESH_MS);
  const coordinators = $derived(polled.value ?? []);
</script>

{#if coordinators.length > 1}
  <Section title="Coordinators">
    <table class="data-table stacked">
      <thead>
        <tr>
          <th scope="col" style:width="24%">Address</th>
          <th scope="col" style:width="120px">State</th>
          <th scope="col" style:width="24%">Reaches</th>
          <th scope="col">Cannot reach</th>
        </tr>
      </thead>
      <tbody>
        {#each coordinators as coordinator (coordinator.id)}
          {@const { reaches, misses } = reachWords(coordinator)}
          <tr>
            <th scope="row">{coordinator.address}</th>
            <td data-label="State"><span>{#if coordinator.state === 'standby'}<Cell kind="failed" />{/if}{coordinator.state}</span></td>
            <td data-label="Reaches" class="wrap">{reaches || 'none'}</td>
            <td data-label="Cannot reach" class="wrap">{misses || 'none'}</td>
          </tr>
        {/each}
      </tbody>
    </table>
  </Section>
{/if}

<style>
  span {
    display: inline-flex;
    align-items: center;
    gap: var(--sp-2);
  }
</style>
