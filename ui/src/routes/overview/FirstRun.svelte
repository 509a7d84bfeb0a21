<script lang="ts">
  import type { Snippet } from 'svelte';

  import { useMay, useRouter, useSession } from '../../app/context.ts';
  import { jobHref } from '../../app/links.ts';
  import { randomId } from '../../live/random-id.ts';
  import { Action } from '../../parts/action.svelte.ts';
  import Button from '../../parts/Button.svelte';
  import Cell from '../../parts/Cell.svelte';
  import Problem from '../../parts/Problem.svelte';
  import Section from '../../parts/Section.svelte';

  /** The three steps on a new grid. Each is done when the grid's data shows it, whichever client was used. */
  interface Props {
    hasMachine: boolean;
    hasJob: boolean;
    hasChat: boolean;
    hasModel: boolean;
    /** Null: the guide cannot be hidden, because the page has nothing else to show. */
    onhide: (() => void) | null;
  }
  const { hasMachine, hasJob, hasChat, hasModel, onhide }: Props = $props();
  const may = useMay();
  const router = useRouter();
  const session = useSession();
  const formId = randomId();
  const action = new Action();

  async function runExample(): Promise<void> {
    const [{ Submission }, { emptyForm, requestOf }] = await Promise.all([import('../jobs/new/submission.ts'), import('../jobs/new/job-form.ts')]);
    const form = { ...emptyForm(), name: 'example', script: 'echo "{index} squared is $(({index} * {index}))"', source: 'array', array: '1-8' } as const;
    const submission = new Submission(() => {});
    const [id = ''] = await submission.pack(formId, requestOf(form, false), [], session.key, false).then(() => submission.submit(session.key)).finally(() => submission.close());
    router.go(jobHref(id));
  }
</script>

{#snippet step(number: number, title: string, isDone: boolean, body: Snippet)}
  <li>
    <h3 class="beside"><Cell kind={isDone ? 'agreed' : 'blocked'} size={12} />{number}. {title}{#if isDone}<span>done</span>{/if}</h3>
    {@render body()}
  </li>
{/snippet}

{#snippet machine()}
  <p>Run one line on a desktop or server. It installs the agent and connects it to this grid.</p>
  {#if may('POST /api/tokens')}<a href="/devices/add">Get the join line</a>{:else}<p>An administrator can add machines.</p>{/if}
{/snippet}

{#snippet command()}
  <p>A job runs a command in a sandbox on your devices, once per file or row, and collects the outputs.</p>
  {#if may('POST /api/jobs')}<div class="toolbar"><a href="/jobs/new">Submit a command</a>{#if hasMachine}<Button busy={action.busy} onclick={() => action.run(runExample)}>Run an example</Button>{/if}</div>{:else}<p>Your role cannot submit jobs.</p>{/if}
{/snippet}

{#snippet chat()}
  <p>Pull a model and chat with it. Programs use the same model through the OpenAI-compatible API.</p>
  {#if !hasModel}
    {#if may('POST /api/models/pull')}<a href="/models">Pull a model</a>{:else}<p>An administrator can pull a model.</p>{/if}
  {:else if may('POST /v1/chat/completions')}<a href="/playground">Open the playground</a>{:else}<p>Your role cannot call models.</p>{/if}
{/snippet}

<Section title="Get started">
  {#snippet controls()}{#if onhide}<Button onclick={onhide}>Hide this guide</Button>{/if}{/snippet}
  <ol>
    {@render step(1, 'Add a machine', hasMachine, machine)}
    {@render step(2, 'Run a command', hasJob, command)}
    {@render step(3, 'Chat with a model', hasChat, chat)}
  </ol>
  {#if action.problem}<Problem problem={action.problem} />{/if}
</Section>

<style>
  ol {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(min(240px, 100%), 1fr));
    gap: 1px;
    overflow: hidden;
    background: var(--line);
    border: 1px solid var(--line);
    border-radius: var(--r-2);
  }
  li {
    display: grid;
    grid-template-rows: auto 1fr auto;
    justify-items: start;
    gap: var(--sp-2);
    padding: var(--sp-4);
    background: var(--raise);
  }
  h3 {
    font-size: var(--fs-3);
  }
  h3 span {
    color: var(--verdigris);
    font-size: var(--fs-1);
  }
  p {
    color: var(--ink-2);
  }
  a {
    padding: var(--sp-1) 0;
    color: var(--verdigris);
    font-weight: 560;
    text-decoration-color: currentcolor;
  }
</style>
