// The steps of interop/registry/run.py. Each decoder starts with an empty cache.

import { rejects } from 'node:assert/strict'
import { createRequire } from 'node:module'
import { SchemaRegistry } from '@kafkajs/confluent-schema-registry'
import { Unsupported, expect, named, prefix, registry, tell } from './reporting.mjs'
import { FORMATS, ORDER, record } from './samples.mjs'

const LIBRARY = '@kafkajs/confluent-schema-registry'
const client = (path = '') => new SchemaRegistry({ host: registry + path })

async function roundTrip (type, path) {
  const { name, customer, order } = FORMATS[type]
  const subject = named(`${type}-customer`)
  await client(path).register({ type, schema: customer }, { subject })
  const schema = { type, schema: order, references: [{ name, subject, version: 1 }] }
  const { id } = await client(path).register(schema, { subject: named(type) })
  const decoded = await client(path).decode(await client(path).encode(id, ORDER))
  expect('name', decoded.customer.name, ORDER.customer.name)
}

async function lookUp () {
  for (const [type, { customer }] of Object.entries(FORMATS)) {
    const subject = named(`${type}-customer`)
    const id = await client().getRegistryIdBySchema(subject, { type, schema: customer })
    expect('ids', [await client().getLatestSchemaId(subject), await client().getRegistryId(subject, 1)], [id, id])
  }
}

async function compatibility () {
  const narrow = async (compatibility) => {
    for (const height of ['long', 'int']) {
      const schema = record('Level', { height })
      await client().register({ type: 'AVRO', schema }, { subject: named(compatibility), compatibility })
    }
  }
  await rejects(narrow('BACKWARD'), { status: 409 })
  await narrow('FORWARD')
}

const lacking = async () => { throw new Unsupported('the library has no such call') }

await tell(LIBRARY, createRequire(import.meta.url)(`${LIBRARY}/package.json`).version, [
  ...Object.keys(FORMATS).map((type) => [type.toLowerCase(), () => roundTrip(type)]),
  ['guid', lacking],
  ['look_up', lookUp],
  ['compatibility', compatibility],
  ['delete', lacking],
  ['context', () => roundTrip('AVRO', `/contexts/.${prefix}`)],
], () => undefined)
