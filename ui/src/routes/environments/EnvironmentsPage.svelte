<script lang="ts">
  import { useMay, useNow, useSession } from '../../app/context.ts';
  import { deviceHref, jobHref } from '../../app/links.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import Button from '../../parts/Button.svelte';
  import Cell from '../../parts/Cell.svelte';
  import Confirm from '../../parts/Confirm.svelte';
  import Empty from '../../parts/Empty.svelte';
  import { ago, bytes } from '../../parts/format.ts';
  import ReadState from '../../parts/ReadState.svelte';
  import Section from '../../parts/Section.svelte';
  import Column from '../../parts/table/Column.svelte';
  import DataTable from '../../parts/table/DataTable.svelte';

  const now = useNow();
  const session = useSession();
  const polled = usePolled(() => Promise.all([session.http.environments(), session.http.builders()]), () => []);
  const may = useMay();
  let confirm: Confirm;
  const remove = (id: string, name: string): void => confirm.ask(`Delete ${name}?`, () => session.http.deleteEnvironment(id).then(() => polled.refresh()));
</script>

<div class="page">
  <header class="toolbar"><h1 tabindex="-1">Environments</h1><a class="end" href="/jobs?state=builds">All builds</a></header>
  {#if polled.problem || polled.value === null}
    <ReadState {polled} what="environments" rows={6} />
  {:else}
    {const [environments, builders] = $derived(polled.value)}
    {#if environments.length === 0}
      <Empty title="No environments yet" {session} commands={['corpgrid run --no-workdir --pip cowsay -- cowsay -t hello']}>A builder installs the packages or the image that a job asks for, once for each tenant.</Empty>
    {:else}
      <DataTable rows={environments} key={({ id }) => id}>
        {#snippet columns({ id, name, build, state, tenant, platform, built, usedAt })}
          <Column name="Environment and its build" kind="header" width="40%" class="wrap"><a href={jobHref(build)}>{name}</a></Column>
          <Column name="State"><Cell kind={state === 'ready' ? 'agreed' : 'running'} />{state}</Column>
          <Column name="Tenant">{tenant}</Column>
          <Column name="Platform">{platform}</Column>
          <Column name="Size" kind="number">{bytes(built?.archive.size)}</Column>
          <Column name="Last used" kind="number">{ago(usedAt, now.current)}</Column>
          <Column name="Actions" kind="actions" width="88px">{#if may('DELETE /api/environments/:id')}<Button aria-label="Delete {name}" onclick={() => remove(id, name)}>Delete</Button>{/if}</Column>
        {/snippet}
      </DataTable>
    {/if}
    <Section title="Builders" hint="they build the environments of all tenants">
      <p>{#each builders as { id, name }, n (id)}{n === 0 ? '' : ', '}<a href={deviceHref(id)}>{name}</a>{:else}No device is a builder, so jobs and deployments that need an environment wait.{/each}</p>
      <p class="quiet">An administrator chooses them with Edit on the page of a <a href="/devices">device</a>.</p>
    </Section>
  {/if}
</div>

<Confirm bind:this={confirm} confirm="Delete the environment">
  <p>The next job that asks for it builds it again. If it is being built now, the build is cancelled, and the jobs that wait for it fail.</p>
</Confirm>
