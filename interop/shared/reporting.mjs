// Parses the arguments of the JavaScript clients, and prints the outcomes of their steps. See interop/README.md.

import { parseArgs } from 'node:util'
import { isDeepStrictEqual } from 'node:util'

/** The timeout of every wait, in milliseconds. */
export const PATIENCE = 30_000

/** The library lacks the feature; the message gives the reason. */
export class Unsupported extends Error {}

/** A check failed; the message names the check. */
export class Unexpected extends Error {}

/** Carries Kafka's name for an error that the library reports in its own form. */
export class Refused extends Error {
  constructor(name, message) {
    super(message)
    this.kafka = name
  }
}

const { values } = parseArgs({
  options: {
    bootstrap: { type: 'string', default: '' },
    cases: { type: 'string' },
    registry: { type: 'string' },
    prefix: { type: 'string' },
    'replication-factor': { type: 'string', default: '1' },
    member: { type: 'string' },
  },
})

export const bootstrap = values.bootstrap.split(',')
/** The URL of the schema registry. */
export const registry = values.registry
export const prefix = values.prefix
export const replicationFactor = Number(values['replication-factor'])
/** The group and topic that this process joins until it is killed; undefined if the process runs all steps. */
export const memberOf = values.member
/** The file with the cases of a secured run. */
export const casesFile = values.cases

/** A unique name for a topic, a group or a transactional id. */
export const named = (of) => `${prefix}-${of}`

export const sleep = (milliseconds) => new Promise((resolve) => setTimeout(resolve, milliseconds))

/** Wait until `condition`, which may be asynchronous, is true. Throws Unexpected on a timeout. */
export async function until (condition, what, milliseconds = PATIENCE) {
  const end = Date.now() + milliseconds
  while (!(await condition())) {
    if (Date.now() > end) throw new Unexpected(`${what}: not after ${milliseconds / 1000} s`)
    await sleep(30)
  }
}

/** Throws Unexpected when the promise takes too long. */
export function within (promise, what, milliseconds = PATIENCE) {
  let timer
  const late = new Promise((_resolve, reject) => {
    timer = setTimeout(() => reject(new Unexpected(`${what}: not after ${milliseconds / 1000} s`)), milliseconds)
  })
  return Promise.race([promise, late]).finally(() => clearTimeout(timer))
}

/** Throws Unexpected unless both are equal. */
export function expect (what, found, wanted) {
  if (!isDeepStrictEqual(found, wanted)) {
    throw new Unexpected(`${what}: ${shown(found)}, should be ${shown(wanted)}`)
  }
}

const shown = (value) => JSON.stringify(value, (_key, each) => (typeof each === 'bigint' ? Number(each) : each))

/** The failure of a request that should have been refused, but succeeded. */
export const refused = (what) => new Unexpected(`${what} was not refused`)

const say = (line) => process.stdout.write(`${JSON.stringify(line)}\n`)

/** Run the steps `[name, function]` in order, and print each outcome. `errorName` gives Kafka's name of an error. */
export async function tell (library, version, steps, errorName) {
  say({ library, version })
  for (const [step, run] of steps) {
    const [outcome, detail] = await outcomeOf(run, errorName)
    say({ step, outcome, detail })
  }
}

async function outcomeOf (run, errorName) {
  try {
    return ['ok', (await within(run(), 'the step', 2 * PATIENCE)) ?? '']
  } catch (error) {
    if (error instanceof Unsupported) return ['unsupported', error.message]
    if (error instanceof Unexpected) return ['failed', error.message]
    const name = error.kafka ?? errorName(error)
    return [name ?? 'failed', `${error.name}: ${error.message}`]
  }
}
