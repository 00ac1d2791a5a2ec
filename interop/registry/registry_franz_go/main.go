// The steps of interop/registry/run.py. The library has no codecs, so the steps only call the API.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"

	"github.com/twmb/franz-go/pkg/sr"
)

// format has an order that refers to its customer by a name.
type format struct {
	kind                        sr.SchemaType
	step, name, customer, order string
}

var formats = []format{
	{sr.TypeAvro, "avro", "Customer", record("Customer", "string").Schema, record("Order", "Customer").Schema},
	{sr.TypeProtobuf, "protobuf", "customer.proto", `syntax = "proto3"; message Customer { string name = 1; }`,
		`syntax = "proto3"; import "customer.proto"; message Order { Customer customer = 1; }`},
	{sr.TypeJSON, "json", "customer.json", `{"type": "object"}`,
		`{"properties": {"customer": {"$ref": "customer.json"}}}`},
}

func record(name, kind string) sr.Schema {
	const text = `{"type":"record","name":%q,"fields":[{"name":"field","type":%q}]}`
	return sr.Schema{Schema: fmt.Sprintf(text, name, kind)}
}

// check ends the step with an error.
func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func errorCode[T any](_ T, err error) int {
	if refusal, ok := errors.AsType[*sr.ResponseError](err); ok {
		return refusal.ErrorCode
	}
	return 0
}

type steps struct {
	*target
	*sr.Client
}

func (s steps) order(f format) sr.Schema {
	references := []sr.SchemaReference{{Name: f.name, Subject: s.name(f.name), Version: 1}}
	return sr.Schema{Schema: f.order, Type: f.kind, References: references}
}

func (s steps) register(ctx context.Context, f format) {
	must(s.CreateSchema(ctx, s.name(f.name), sr.Schema{Schema: f.customer, Type: f.kind}))
	order := must(s.CreateSchema(ctx, s.name(f.step), s.order(f)))
	found := must(s.SchemaByID(ctx, order.ID))
	check(equal(found.Type, f.kind, "the type"))
	check(equal(found.References[0], s.order(f).References[0], "the reference"))
	check(equal(must(s.SchemaTextByID(ctx, order.ID)), found.Schema, "the text"))
	check(equal(must(s.SchemaReferences(ctx, s.name(f.name), 1))[0].ID, order.ID, "the referrer"))
}

func (s steps) guid(ctx context.Context) {
	for _, f := range formats {
		order := must(s.SchemaByVersion(ctx, s.name(f.step), -1))
		check(equal(must(s.SchemaByGUID(ctx, order.GUID)).Schema.Schema, order.Schema.Schema, "the text"))
		check(equal(must(s.SchemaIDsByGUID(ctx, order.GUID))[0].ID, order.ID, "the id"))
	}
}

func (s steps) lookUp(ctx context.Context) {
	for _, f := range formats {
		found := must(s.LookupSchema(ctx, s.name(f.step), s.order(f)))
		check(equal(found.ID, must(s.Schemas(ctx, s.name(f.step)))[0].ID, "the id"))
	}
}

func (s steps) compatibility(ctx context.Context) {
	subject, narrow := s.name("levels"), record("Level", "int")
	must(s.CreateSchema(ctx, subject, record("Level", "long")))
	check(equal(must(s.CheckCompatibility(ctx, subject, -1, narrow)).Is, false, "the verdict"))
	check(equal(errorCode(s.CreateSchema(ctx, subject, narrow)), 40901, "the error code"))
	check(s.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatForward}, subject)[0].Err)
	check(equal(s.Compatibility(ctx, subject)[0].Level, sr.CompatForward, "the level"))
	check(equal(must(s.CreateSchema(ctx, subject, narrow)).Version, 2, "the version"))
	check(s.ResetCompatibility(ctx, subject)[0].Err)
}

func (s steps) delete(ctx context.Context) {
	id := must(s.CreateSchema(ctx, s.prefix, record(s.prefix, "int"))).ID
	check(s.DeleteSchema(ctx, s.prefix, 1, sr.SoftDelete))
	must(s.SchemaByID(ctx, id))
	must(s.DeleteSubject(ctx, s.prefix, sr.HardDelete))
	check(equal(errorCode(s.SchemaByID(ctx, id)), 40403, "the error code"))
}

// inContext also imports a schema, as tools for migration do.
func (s steps) inContext(ctx context.Context) {
	ctx = sr.InContext(ctx, "."+s.prefix)
	s.register(ctx, formats[0])
	check(s.SetMode(ctx, sr.ModeImport, "old")[0].Err)
	check(equal(must(s.CreateSchemaWithIDAndVersion(ctx, "old", record("Old", "int"), 70, 7)).ID, 70, "the id"))
	check(s.ResetMode(ctx, "old")[0].Err)
	check(equal(len(must(s.Subjects(ctx))), 3, "the number of subjects"))
	check(equal(len(must(s.AllSchemas(ctx))), 3, "the number of schemas"))
}

func main() {
	url := flag.String("registry", "", "the URL of the schema registry")
	s := steps{target: commandLine()}
	s.Client = must(sr.NewClient(sr.URLs(*url), sr.HTTPClient(&http.Client{Timeout: patience})))
	report := reporter{errorName: func(error) string { return "" }}
	report.library("github.com/twmb/franz-go/pkg/sr")
	step := func(name string, run func(context.Context)) {
		report.step(name, func(ctx context.Context) (_ string, err error) {
			defer func() {
				if reason := recover(); reason != nil {
					err = failed("%v", reason)
				}
			}()
			run(ctx)
			return
		})
	}
	for _, f := range formats {
		step(f.step, func(ctx context.Context) { s.register(ctx, f) })
	}
	step("guid", s.guid)
	step("look_up", s.lookUp)
	step("compatibility", s.compatibility)
	step("delete", s.delete)
	step("context", s.inContext)
}
