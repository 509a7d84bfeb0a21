<script lang="ts">
  import { useMay, useNow, useSession } from '../../app/context.ts';
  import { deviceHref, jobHref } from '../../app/links.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import Button from '../../parts/Button.svelte';
  import Cell from '../../parts/Cell.svelte';
  import Confirm from '../../parts/Confirm.svelte';
  import Empty from '../../parts/Empty.svelte';
  import { ago, bytes } from '../../parts/format.ts';
  import Problem from '../../parts/Problem.svelte';
  import Section from '../../parts/Section.svelte';
  import Skeleton from '../../parts/Skeleton.svelte';

  const now = useNow();
  const session = useSession();
  const polled = usePolled(() => Promise.all([session.http.environments(), session.http.builders()]), () => []);
  const may = useMay();
  let confirm: Confirm;
  const remove = (id: string, name: string): void => confirm.ask(`Delete ${name}?`, () => session.http.deleteEnvironment(id).then(() => polled.refresh()));
</script>

<div class="page">
  <header class="toolbar"><h1 tabindex="-1">Environments</h1><a class="end" href="/jobs?state=builds">All builds</a></header>
  {#if polled.problem}
    <Problem problem={polled.problem} title="The environments could not be read." again />
  {:else if polled.value === null}
    <Skeleton label="The environments are loading" />
  {:else}
    {@const [environments, builders] = polled.value}
    {#if environments.length === 0}
      <Empty title="No environments yet" {session} commands={['corpgrid run --no-workdir --pip cowsay -- cowsay -t hello']}>A builder installs the packages or the image that a job asks for, once for each tenant.</Empty>
    {:else}
      <table class="data-table stacked">
        <thead>
          <tr><th scope="col" style:width="40%">Environment and its build</th><th scope="col">State</th><th scope="col">Tenant</th><th scope="col">Platform</th><th scope="col" class="n">Size</th><th scope="col" class="n">Last used</th><th scope="col" style:width="88px"><span class="hidden">Actions</span></th></tr>
        </thead>
        <tbody>
          {#each environments as { id, name, build, state, tenant, platform, built, usedAt } (id)}
            <tr>
              <th scope="row" class="wrap"><a href={jobHref(build)}>{name}</a></th>
              <td data-label="State"><Cell kind={state === 'ready' ? 'agreed' : 'running'} />{state}</td>
              <td data-label="Tenant">{tenant}</td>
              <td data-label="Platform">{platform}</td>
              <td data-label="Size" class="n">{bytes(built?.archive.size)}</td>
              <td data-label="Last used" class="n">{ago(usedAt, now.current)}</td>
              <td class="row-actions">{#if may('DELETE /api/environments/:id')}<Button aria-label="Delete {name}" onclick={() => remove(id, name)}>Delete</Button>{/if}</td>
            </tr>
          {/each}
        </tbody>
      </table>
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
